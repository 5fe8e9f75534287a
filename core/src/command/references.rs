//! References such as `${port.http}` in the texts of a job.
//!
//! Only known names make a reference, so `${HOME}` is ordinary text. Directly before a known `{NAME}`, `$$` stands for one
//! `$`. All other dollar signs stay as they are.

use core::convert::Infallible;

/// Whether a name refers to one of the task's ports.
#[must_use]
pub fn is_port(name: &str) -> bool {
    name == "port" || name.starts_with("port.")
}

/// Divides a text into pieces of literal text, each with the name of the reference that follows it, if one does.
pub fn split(text: &str, is_known: impl Fn(&str) -> bool) -> Vec<(&str, Option<&str>)> {
    let mut pieces = Vec::new();
    let mut start = 0;

    for (dollars, brace, name) in known_names(text, &is_known) {
        let is_reference = dollars % 2 == 1;
        pieces.push((&text[start..brace - dollars.div_ceil(2)], is_reference.then_some(name)));
        start = if is_reference { brace + name.len() + 2 } else { brace };
    }
    pieces.push((&text[start..], None));
    pieces
}

/// Replaces each reference with its value.
///
/// # Errors
/// The first error of `value`.
pub fn expand<E>(
    text: &str,
    is_known: impl Fn(&str) -> bool,
    mut value: impl FnMut(&str) -> Result<String, E>,
) -> Result<String, E> {
    let mut expanded = String::new();
    for (literal, name) in split(text, is_known) {
        expanded.push_str(literal);
        expanded.extend(name.map(&mut value).transpose()?);
    }
    Ok(expanded)
}

/// The text that [`expand`] turns into `literal`.
pub fn escape(literal: &str, is_known: impl Fn(&str) -> bool) -> String {
    let mut escaped = String::new();
    let mut start = 0;

    for (dollars, brace, _) in known_names(literal, &is_known) {
        escaped.extend([&literal[start..brace], &literal[brace - dollars..brace]]);
        start = brace;
    }
    escaped + &literal[start..]
}

/// Replaces the references to ports. One for which `number` has no port stays as it is.
pub(crate) fn expand_ports(text: &mut String, number: impl Fn(&str) -> Option<u32>) {
    let value = |name: &str| number(name).map_or_else(|| format!("${{{name}}}"), |port| port.to_string());
    let Ok(expanded) = expand::<Infallible>(text, is_port, |name| Ok(value(name)));
    *text = expanded;
}

/// Each known `{NAME}` that follows dollar signs: their number, the position of the brace, and the name.
fn known_names<'a>(
    text: &'a str,
    is_known: &impl Fn(&str) -> bool,
) -> impl Iterator<Item = (usize, usize, &'a str)> {
    text.match_indices("${").filter_map(move |(dollar, _)| {
        let (before, rest) = (&text[..=dollar], &text[dollar + 2..]);
        let (name, end) = rest.split_at(rest.find(['$', '{', '}'])?);
        let dollars = before.len() - before.trim_end_matches('$').len();
        (end.starts_with('}') && is_known(name)).then_some((dollars, dollar + 1, name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn expanded(text: &str) -> String {
        let mut text = text.to_owned();
        expand_ports(&mut text, |name| (name != "port.other").then_some(80));
        text
    }

    #[test]
    fn only_known_names_are_replaced_and_only_their_dollar_signs_escape() {
        for (text, wanted) in [
            (":${port} ${port.http}${port}", ":80 8080"),
            ("$${port} $$${port} $$$${port}", "${port} $80 $${port}"),
            ("$$ ${HOME} $${HOME} ${ports} ${port", "$$ ${HOME} $${HOME} ${ports} ${port"),
            ("${port.${port}} ${port.other}", "${port.80} ${port.other}"),
        ] {
            assert_eq!(expanded(text), wanted);
        }
    }

    proptest! {
        #[test]
        fn an_escaped_text_expands_to_itself(text in r"(\$|\{|\}|port|\.|é|\$\{port\}){0,12}") {
            prop_assert_eq!(expanded(&escape(&text, is_port)), text);
        }
    }
}
