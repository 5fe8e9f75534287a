//! What may differ between the public items of the last release and those of today.

use crate::{
    builds::BUILDS,
    list::{EXHAUSTIVE, HEAD, Items, List, Members},
};
use std::collections::BTreeMap;

/// One sentence for each break, which says what would be right.
pub(crate) fn breaks(released: &List, current: &List) -> Vec<String> {
    let mut builds_by_break = BTreeMap::<String, Vec<&str>>::new();
    for build in &BUILDS {
        for found in breaks_in(released.of(build.name), current.of(build.name)) {
            builds_by_break.entry(found).or_default().push(build.name);
        }
    }

    let mut sentences = Vec::new();
    for (found, builds) in builds_by_break {
        let is_everywhere = builds.len() == BUILDS.len();
        sentences.push(if is_everywhere {
            found
        } else {
            format!("{found} [builds: {}]", builds.join(", "))
        });
    }
    sentences
}

fn breaks_in(released: &Items, current: &Items) -> Vec<String> {
    let mut found = Vec::new();

    for item in released.keys().filter(|item| !current.contains_key(*item)) {
        found.push(format!("`{item}` is gone. Keep it; if it has moved, `pub use` it under this path."));
    }

    for (item, members) in current {
        let problems = match released.get(item) {
            Some(before) => of_released_item(item, before, members),
            None => of_new_item(item, members),
        };
        found.extend(problems.into_iter().map(|problem| format!("`{item}` {problem}")));
    }
    found
}

fn of_released_item(item: &str, before: &Members, now: &Members) -> Vec<String> {
    let mut problems = Vec::new();

    for (key, old) in before {
        match now.get(key) {
            Some(new) if new == old || extends_oneof(old, new) => {}
            Some(new) if key == "order" => problems.extend(of_order(old, new)),
            Some(new) => problems.push(changed(key, old, new)),
            // A trait's member that gets a default asks less of programs.
            None if kind(key) == "required" => {}
            // No program can call it.
            None if is_drop(key) => {}
            None => problems.push(format!("has lost `{key}`. Keep it, and add what is new beside it.")),
        }
    }

    for (key, text) in now.iter().filter(|(key, _)| !before.contains_key(*key)) {
        problems.extend(
            of_new_member(item, before, key)
                .or_else(|| of_new_value(key, text, &format!("has a new `{key}`, which is"))),
        );
    }
    problems
}

/// Whether a `oneof` has kept its type and its tags. The rules for enums decide whether it may gain variants.
fn extends_oneof(old: &str, new: &str) -> bool {
    let (Some((old_type, old_tags)), Some((new_type, new_tags))) = (oneof_parts(old), oneof_parts(new))
    else {
        return false;
    };
    old_type == new_type && format!("{new_tags},").starts_with(&format!("{old_tags},"))
}

/// The type and the tags of a `oneof`. The attribute repeats the type, but may use another path to it.
fn oneof_parts(field: &str) -> Option<(&str, &str)> {
    let (field_type, attribute) = field.split_once("prost(oneof=")?;
    Some((field_type, attribute.split_once("tags=")?.1.strip_suffix(')')?))
}

fn changed(key: &str, old: &str, new: &str) -> String {
    let subject = if key == HEAD { String::new() } else { format!(" `{key}`") };

    let advice = match (is_exhaustive(old), is_exhaustive(new)) {
        (true, false) => {
            "A private field or #[non_exhaustive] breaks literals and full matches: put new data into a new type."
        }
        (false, true) => "It could never grow again: keep a private field, or mark it #[non_exhaustive].",
        _ => "Write it as it was, and give the new form another name.",
    };
    format!("has changed{subject} from `{old}` to `{new}`. {advice}")
}

/// The order of variants gives them their numbers, and decides how they compare.
fn of_order(old: &str, new: &str) -> Option<String> {
    let today = Vec::from_iter(new.split(' '));
    // A variant that is gone is reported as that.
    let kept = old.split(' ').filter(|variant| today.contains(variant));
    let (wanted, found) = kept.zip(&today).find(|(wanted, found)| wanted != *found)?;

    Some(format!(
        "has `{found}` in the place of `{wanted}`, which renumbers its variants. Keep the released ones first, in their order."
    ))
}

fn of_new_member(item: &str, before: &Members, key: &str) -> Option<String> {
    let (kind, name) = key.split_once(' ')?;
    // The field `Variant.name` belongs to its variant, and any other member to the item.
    let owner = match name.split_once('.') {
        Some((variant, _)) if kind == "field" => before.get(&format!("variant {variant}"))?,
        _ => &before[HEAD],
    };

    let problem = match kind {
        "variant" if is_exhaustive(owner) => {
            "which breaks a full `match`. Put it into a new #[non_exhaustive] enum, which may wrap this one."
        }
        "field" if is_exhaustive(owner) => {
            "which breaks literals and patterns. Put it into a new type, which may hold this one."
        }
        "impl" if is_drop(key) && is_exhaustive(owner) => {
            "which keeps programs from moving fields out. Put what must be dropped into a new type."
        }
        "required" if item.starts_with("trait ") => {
            "which breaks the implementations of programs. Give it a default, or put it into a new trait."
        }
        _ => return None,
    };
    Some(format!("has a new `{key}`, {problem}"))
}

fn of_new_item(item: &str, members: &Members) -> Vec<String> {
    let head = &members[HEAD];
    let mut problems = Vec::from_iter(match kind(item) {
        "enum" if is_exhaustive(head) => Some(
            "is new and exhaustive, so it could never get a variant. Mark it #[non_exhaustive], or make it pub(crate)."
                .to_owned(),
        ),
        "struct" if is_exhaustive(head) => Some(
            "is new and open to literals, so it could never get a field. Mark it #[non_exhaustive], give it a private \
             field, or make it pub(crate)."
                .to_owned(),
        ),
        _ => of_new_value(item, head, "is new, and"),
    });

    for (key, text) in members {
        problems.extend(of_new_value(key, text, &format!("has a new `{key}`, which is")));
    }
    problems
}

/// Judges a new function or constant, in a module or in a type.
fn of_new_value(key: &str, text: &str, opening: &str) -> Option<String> {
    match kind(key) {
        "fn" if text.starts_with("const ") => Some(format!(
            "{opening} a public `const fn`, so its body could never do more than constants can. Leave out `const`, or make it pub(crate)."
        )),
        "const" | "static" if is_array(text) => Some(format!(
            "{opening} a public array, so its length could never change. Make it a slice (`&[T]`), or pub(crate)."
        )),
        _ => None,
    }
}

fn kind(key: &str) -> &str {
    key.split(' ').next().unwrap_or(key)
}

fn is_drop(key: &str) -> bool {
    key.split(' ').take(2).eq(["impl", "Drop"])
}

fn is_exhaustive(head: &str) -> bool {
    head.starts_with(EXHAUSTIVE)
}

/// Whether a type is an array, or a reference to one. A slice of arrays is none.
fn is_array(text: &str) -> bool {
    let mut depth = 0;

    for letter in text.chars() {
        match letter {
            '[' => depth += 1,
            ']' => depth -= 1,
            ';' if depth == 1 => return true,
            _ => {}
        }
    }
    false
}
