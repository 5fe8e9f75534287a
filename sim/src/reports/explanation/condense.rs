//! Makes the `Debug` output in log lines readable, for any message of the API.

use std::{iter::Peekable, str::Chars};

/// The values that protobuf does not distinguish from a missing field.
const DEFAULTS: [&str; 7] = ["0", "false", "None", "\"\"", "[]", "{}", "Unspecified"];
/// The fields for which zero is as informative as any other value.
const INDEXES: [&str; 2] = ["number: ", "channel: "];

/// Removes wrappers, nested type names, request ids, and fields that have their default values.
pub(super) fn condense(text: &str) -> String {
    let mut letters = text.chars().peekable();
    let mut result = String::new();

    // A closing bracket without an opening one ends `items` early.
    while letters.peek().is_some() {
        let (items, closer) = items(&mut letters, false);
        result.push_str(&items.join(", "));
        result.extend(closer);
    }
    result
}

/// Reads the comma-separated items up to the next closing bracket, and returns that too.
fn items(letters: &mut Peekable<Chars<'_>>, is_nested: bool) -> (Vec<String>, Option<char>) {
    let mut all = Vec::new();
    let mut item = String::new();

    let closer = loop {
        match letters.next() {
            closer @ (None | Some(')' | ']' | '}')) => break closer,
            Some(',') if is_nested => all.push(core::mem::take(&mut item).trim().to_owned()),
            Some('"') => quoted(letters, &mut item),
            Some(opener @ ('(' | '[' | '{')) => group(letters, opener, &mut item, is_nested),
            Some(letter) => item.push(letter),
        }
    };
    all.push(if is_nested { item.trim().to_owned() } else { item });
    (all, closer)
}

fn quoted(letters: &mut Peekable<Chars<'_>>, item: &mut String) {
    if last_word(item) == "b" {
        item.pop();
    }

    item.push('"');
    while let Some(letter) = letters.next() {
        item.push(letter);
        match letter {
            '\\' => item.extend(letters.next()),
            '"' => return,
            _ => {}
        }
    }
}

/// Reads a bracketed group, and appends it to the item, which ends with the group's name if it has one.
fn group(letters: &mut Peekable<Chars<'_>>, opener: char, item: &mut String, is_nested: bool) {
    let (mut inner, closer) = items(letters, true);
    let closer = String::from_iter(closer);

    if opener != '{' {
        let name = last_word(item).to_owned();
        let inner = inner.join(", ");
        if opener == '(' && (name == "Some" || name == "JobId") {
            item.truncate(item.len() - name.len());
            item.push_str(&inner);
        } else if !name.is_empty() && inner.starts_with('{') && inner.ends_with('}') {
            item.extend([" ", &inner]);
        } else {
            item.push_str(&format!("{opener}{inner}{closer}"));
        }
        return;
    }

    let name = last_word(item.trim_end()).to_owned();
    let task = task_name(&name, &inner);
    if name.starts_with(char::is_uppercase) && (is_nested || task.is_some()) {
        item.truncate(item.trim_end().len() - name.len());
    }
    inner.retain(|field| is_informative(field));
    item.push_str(&task.unwrap_or_else(|| format!("{{{}{closer}", inner.join(", "))));
}

fn last_word(text: &str) -> &str {
    text.rsplit(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default()
}

fn is_informative(field: &str) -> bool {
    let Some((name, value)) = field.split_once(": ") else { return true };
    name != "request_id" && (!DEFAULTS.contains(&value) || INDEXES.iter().any(|it| field.starts_with(it)))
}

/// A task or an attempt in the notation of the CLI, such as `web/0@7`.
fn task_name(kind: &str, fields: &[String]) -> Option<String> {
    let values = Vec::from_iter(fields.iter().filter_map(|field| Some(field.split_once(": ")?.1)));

    match (kind, &values[..]) {
        ("TaskKey", [job, number]) => Some(format!("{}/{number}", job.trim_matches('"'))),
        ("AttemptKey", [job, number, epoch]) => Some(format!("{}/{number}@{epoch}", job.trim_matches('"'))),
        ("AttemptId", [task, epoch]) => Some(format!("{task}@{epoch}")),
        _ => None,
    }
}

/// At most `width` characters of a text: its beginning, and the part around `focus` if that comes later.
pub(super) fn excerpt(text: &str, focus: &str, width: usize) -> String {
    let letters = Vec::from_iter(text.chars());
    if letters.len() <= width {
        return text.to_owned();
    }

    let at = text.find(focus).map_or(0, |at| text[..at].chars().count());
    if at < width / 2 || at + focus.len() + width / 4 < width {
        return String::from_iter(letters[..width - 1].iter().chain(&['…']));
    }

    let (head, tail) = (width / 3, width - width / 3 - 2);
    let from = (at - width / 8).min(letters.len() - tail);
    let end = if from + tail < letters.len() { "…" } else { "" };
    format!("{}…{}{end}", String::from_iter(&letters[..head]), String::from_iter(&letters[from..from + tail]))
}
