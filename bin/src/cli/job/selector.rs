//! Conditions on labels, as job files write them: Kubernetes' selectors, and `matches`.

use quorate_proto::message;
use quorate_proto::v2::{
    Comparison::{self, Absent, Exists, In, Matches, NotIn},
    Selector,
};

/// The operators. The first match wins, so `==` and `=~` stand before `=`.
const SIGNS: [(&str, Comparison); 8] = [
    ("==", In),
    ("=~", Matches),
    ("=", In),
    ("!=", NotIn),
    ("matches ", Matches),
    ("in", In),
    ("not in", NotIn),
    ("notin", NotIn),
];
const FORMS: &str = "write `zone = a`, `zone != a`, `zone in (a, b)`, `zone not in (a, b)`, `zone matches ^eu-`, `zone` \
                     or `!zone`, and commas between conditions";
const QUOTES: [char; 2] = ['"', '\''];

/// Parses conditions that are separated by commas.
pub(crate) fn parse(text: &str) -> Result<Vec<Selector>, String> {
    let mut selectors = Vec::new();
    let mut rest = Some(text);
    while let Some(part) = rest {
        let (selector, behind) =
            first(part.trim()).map_err(|why| format!("`{text}` is no condition: {why}"))?;
        selectors.push(selector);
        rest = behind;
    }
    Ok(selectors)
}

/// A condition as [`parse`] reads it.
pub(super) fn written(selector: &Selector) -> String {
    let mut written = selector.clone();
    written.values = selector.values.iter().map(|value| quoted(value)).collect();
    written.to_string()
}

/// A value in quotes, unless it is one plain word.
pub(crate) fn quoted(value: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_./".contains(letter);
    if !value.is_empty() && value.chars().all(is_plain) {
        value.to_owned()
    } else if value.contains('\'') {
        format!("\"{value}\"")
    } else {
        format!("'{value}'")
    }
}

/// Parses the first condition of a text. Also returns what follows its comma.
fn first(text: &str) -> Result<(Selector, Option<&str>), String> {
    let negated = text.strip_prefix('!').map(str::trim_start);
    let text = negated.unwrap_or(text);

    let (label, rest) = text.split_at(text.find([' ', '=', '!', ',']).unwrap_or(text.len()));
    if label.is_empty() || label.contains(['<', '>', '(', ')', '&', '|', ';']) {
        return Err(FORMS.to_owned());
    }
    let selector = |comparison: Comparison, values| {
        message!(Selector { label: label.to_owned(), comparison: comparison.into(), values: values })
    };

    let rest = rest.trim_start();
    if rest.is_empty() || rest.starts_with(',') {
        let comparison = if negated.is_some() { Absent } else { Exists };
        return Ok((selector(comparison, Vec::new()), rest.strip_prefix(',')));
    }
    if negated.is_some() {
        return Err(format!("`!` goes only with the name of a label; {FORMS}"));
    }

    let (sign, comparison) =
        SIGNS.into_iter().find(|(sign, _)| rest.to_ascii_lowercase().starts_with(sign)).ok_or(FORMS)?;
    let rest = rest[sign.len()..].trim_start();
    if comparison == Matches && !rest.is_empty() {
        // A regular expression may have commas, so it takes the rest of the text.
        return Ok((selector(Matches, vec![rest.trim_matches(QUOTES).to_owned()]), None));
    }

    let (operand, behind) = split_at_comma(rest);
    let mut list = match operand.strip_prefix(['(', '[']).and_then(|it| it.strip_suffix([')', ']'])) {
        Some(list) if sign.ends_with("in") => Some(list),
        None if !sign.ends_with("in") => Some(operand),
        _ => return Err(FORMS.to_owned()),
    };

    let mut values = Vec::new();
    while let Some((item, others)) = list.map(split_at_comma) {
        values.push(value(item, comparison)?);
        list = others;
    }
    Ok((selector(comparison, values), behind))
}

/// Splits a text at its first comma outside brackets and quotes.
fn split_at_comma(text: &str) -> (&str, Option<&str>) {
    let mut closers = Vec::new();
    for (at, letter) in text.char_indices() {
        match (letter, closers.last()) {
            (_, Some(closer)) if letter == *closer => _ = closers.pop(),
            (_, Some('"' | '\'')) => {}
            (',', None) => return (text[..at].trim(), Some(&text[at + 1..])),
            ('"' | '\'', _) => closers.push(letter),
            ('(', _) => closers.push(')'),
            ('[', _) => closers.push(']'),
            _ => {}
        }
    }
    (text.trim(), None)
}

/// Parses one value. A text that looks like more than one value is refused: with `!=` it would hold on every executor.
fn value(text: &str, comparison: Comparison) -> Result<String, String> {
    let unquoted = |quote| text.strip_prefix(quote)?.strip_suffix(quote).filter(|it| !it.contains(quote));
    if let Some(value) = QUOTES.into_iter().find_map(unquoted) {
        return Ok(value.to_owned());
    }

    let is_operator =
        |word: &str| word.contains('=') || ["and", "or"].contains(&word.to_ascii_lowercase().as_str());
    let is_phrase = text.contains(char::is_whitespace)
        && (comparison == NotIn || text.split_whitespace().any(is_operator));
    if text.is_empty() || is_phrase || text.contains(['!', '<', '>', '(', ')', '[', ']', '&', '|', ';', '"'])
    {
        return Err(format!("`{text}` is not one value, unless it is in quotes; {FORMS}"));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_selectors_of_kubernetes_are_read() {
        for (text, read) in [
            ("zone!=a,disk=ssd", "zone != a; disk = ssd"),
            ("zone in (a, c), disk in (ssd)", "zone in (a, c); disk = ssd"),
            ("zone notin (a,b),gpu", "zone not in (a, b); gpu"),
            ("!gpu, zone = a,! spot", "!gpu; zone = a; !spot"),
            ("rack == row 7, host matches ^db-[0-9]{1,2}$", "rack = row 7; host matches ^db-[0-9]{1,2}$"),
            ("team != 'a, b'", "team != a, b"),
        ] {
            assert_eq!(Vec::from_iter(parse(text).unwrap().iter().map(ToString::to_string)).join("; "), read);
        }
    }

    #[test]
    fn anything_else_is_refused() {
        for text in [
            "zone != a and disk = ssd",
            "zone = a OR b",
            "zone != a b",
            "zone!=a;disk=ssd",
            "zone != a && disk = ssd",
            "zone != (a, b)",
            "zone != 'a' and disk != 'b'",
            "zone notin (a) disk in (b)",
            "zone in a",
            "zone = a,",
            "zone =",
            "cores > 4",
            "cores>4",
            "!gpu = 1",
            "!!gpu",
            "!",
            "!= a",
        ] {
            parse(text).expect_err(text);
        }
    }
}
