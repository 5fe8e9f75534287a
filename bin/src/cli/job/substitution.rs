//! Puts the values of variables into a job that is already parsed, so that no value can change its structure.
//!
//! References to ports stay in the job, because the cluster chooses the ports of each attempt.

use super::variables::{Variables, advice};
use crate::config::document::{Node, Value};
use quorate_core::command::references::{self, is_port};

/// The programs that run the argument after `-c` as a script.
const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];
/// The punctuation that neither a shell nor a label selector gives a meaning.
const INERT: &str = "_./:@%+-";

/// What reads a text of a job.
#[derive(Clone, Copy, PartialEq)]
enum Reader {
    /// A process gets it as it is, as an argument or in its environment.
    Process,
    Shell,
    Selector,
    /// The text is the content of a file or a configuration, and may have placeholders of its own.
    Content,
    Quorate,
}

impl Reader {
    fn takes_ports(self) -> bool {
        matches!(self, Self::Process | Self::Shell)
    }
}

/// A text of a job.
struct Text<'a> {
    value: &'a mut String,
    /// Its key, such as `steps[1].command[0]`.
    key: String,
    line: usize,
    reader: Reader,
}

/// What has come of the references in a job. Each message has its line.
pub(super) struct Outcome {
    pub(super) expands_ports: bool,
    pub(super) errors: Vec<(usize, String)>,
    pub(super) warnings: Vec<(usize, String)>,
}

pub(super) fn is_variable(name: &str) -> bool {
    name.starts_with("var.")
}

fn has_reference(text: &str, is_known: impl Fn(&str) -> bool) -> bool {
    references::split(text, is_known).iter().any(|(_, name)| name.is_some())
}

/// Replaces the references to variables in a job. Without `variables`, it changes nothing and only warns.
pub(super) fn substitute(job: &mut Node, variables: Option<&Variables>) -> Outcome {
    let in_keys = variables.map(|_| references_in_keys(job)).unwrap_or_default();
    let mut texts = Vec::new();
    collect(job, "", "", &mut texts);

    let refers_to_port = |text: &Text<'_>| text.reader.takes_ports() && has_reference(text.value, is_port);
    let expands_ports = variables.is_some() && texts.iter().any(refers_to_port);
    let mut outcome = Outcome { expands_ports, errors: in_keys, warnings: Vec::new() };

    for text in texts {
        let located = |why: String| (text.line, format!("{}: {why}", text.key));
        outcome.warnings.extend(literal_warning(&text, variables).map(located));

        match variables.map(|variables| replaced(&text, variables, expands_ports)) {
            Some(Ok(value)) => *text.value = value,
            Some(Err(why)) => outcome.errors.push(located(why)),
            None => {}
        }
    }
    outcome
}

/// An error for each key below a node that refers to a variable.
fn references_in_keys(node: &Node) -> Vec<(usize, String)> {
    match &node.value {
        Value::Text(_) => Vec::new(),
        Value::List(items) => items.iter().flat_map(references_in_keys).collect(),
        Value::Map(keys) => {
            let own = keys.iter().filter(|(key, _)| has_reference(key, is_variable));
            let own = own.map(|(key, it)| {
                (it.line, format!("{key}: only a value can refer to a variable, not a key"))
            });
            own.chain(keys.values().flat_map(references_in_keys)).collect()
        }
    }
}

/// The variables to which none of the jobs refers.
pub(super) fn unused<'a>(jobs: &[Node], variables: &'a Variables) -> Vec<&'a str> {
    let is_used = |name: &str| jobs.iter().any(|job| refers_to(job, &format!("var.{name}")));
    variables.keys().map(String::as_str).filter(|name| !is_used(name)).collect()
}

fn refers_to(node: &Node, reference: &str) -> bool {
    match &node.value {
        Value::Text(text) => has_reference(text, |name| name == reference),
        Value::List(items) => items.iter().any(|it| refers_to(it, reference)),
        Value::Map(keys) => keys.values().any(|it| refers_to(it, reference)),
    }
}

/// Lists the texts below a node. `shape` is its key in one spelling, without the positions in lists.
fn collect<'a>(node: &'a mut Node, key: &str, shape: &str, texts: &mut Vec<Text<'a>>) {
    match &mut node.value {
        Value::Text(value) => {
            texts.push(Text { value, key: key.to_owned(), line: node.line, reader: reader_of(shape) });
        }
        Value::List(items) => {
            for (at, item) in items.iter_mut().enumerate() {
                collect(item, &format!("{key}[{at}]"), shape, texts);
            }
        }
        Value::Map(keys) => {
            let spelled = |name: &str| name.replace(['_', '-'], "").to_ascii_lowercase();
            let entrypoint =
                keys.iter().find(|(name, _)| spelled(name) == "entrypoint").map(|(_, it)| words(it));

            for (name, value) in keys {
                let below =
                    |above: &str, name: &str| format!("{above}.{name}").trim_start_matches('.').to_owned();
                let shape = below(shape, &spelled(name));
                let script = script_position(value, &shape, entrypoint.as_deref().unwrap_or_default());

                let first = texts.len();
                collect(value, &below(key, name), &shape, texts);
                if let Some(text) = script.and_then(|at| texts.get_mut(first + at)) {
                    text.reader = Reader::Shell;
                }
            }
        }
    }
}

fn reader_of(shape: &str) -> Reader {
    match shape.strip_prefix("steps.").unwrap_or(shape) {
        "command" | "entrypoint" | "health.command" | "readiness.command" => Reader::Process,
        "placement.required" | "placement.preferred" => Reader::Selector,
        "files.content" | "config" => Reader::Content,
        other if other.starts_with("environment.") => Reader::Process,
        _ => Reader::Quorate,
    }
}

fn words(node: &Node) -> Vec<String> {
    match &node.value {
        Value::Text(text) => vec![text.clone()],
        Value::List(items) => items.iter().flat_map(words).collect(),
        Value::Map(_) => Vec::new(),
    }
}

/// Which text of a command or an entrypoint a shell runs, if one does.
fn script_position(node: &Node, shape: &str, entrypoint: &[String]) -> Option<usize> {
    if reader_of(shape) != Reader::Process || shape.starts_with("environment.") {
        return None;
    }
    let is_command = shape.ends_with("command");
    if is_command && matches!(node.value, Value::Text(_)) {
        return Some(0);
    }

    let before = if is_command { entrypoint } else { &[] };
    let all = [before, &words(node)].concat();
    let shell = all.iter().position(|word| SHELLS.contains(&word.rsplit('/').next().unwrap_or_default()))?;
    let is_script_flag =
        |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    (shell + all[shell..].iter().position(is_script_flag)? + 1).checked_sub(before.len())
}

/// A text with the values of its variables, in the form in which the cluster keeps it.
fn replaced(text: &Text<'_>, variables: &Variables, expands_ports: bool) -> Result<String, String> {
    if text.value.rsplit_once("${var.").is_some_and(|(_, rest)| !rest.contains('}')) {
        return Err("`${var.` has no closing brace".to_owned());
    }

    let takes_ports = text.reader.takes_ports();
    let stored = |literal: &str| {
        if expands_ports && takes_ports { references::escape(literal, is_port) } else { literal.to_owned() }
    };
    let (mut done, mut literal) = (String::new(), String::new());

    for (piece, name) in
        references::split(text.value, |name| is_variable(name) || (takes_ports && is_port(name)))
    {
        literal.push_str(piece);
        match name {
            Some(name) if is_variable(name) => literal.push_str(value_for(text, name, variables)?),
            Some(port) => {
                // Dollar signs before the reference must not escape it.
                let dollars = &literal[literal.trim_end_matches('$').len()..];
                done.extend([&stored(&literal), dollars, "${", port, "}"]);
                literal.clear();
            }
            None => {}
        }
    }
    Ok(done + &stored(&literal))
}

/// The value of a variable, unless the reader of the text would take it for more than a value.
fn value_for<'a>(text: &Text<'_>, reference: &str, variables: &'a Variables) -> Result<&'a str, String> {
    let name = reference.strip_prefix("var.").unwrap_or(reference);
    let value = variables
        .get(name)
        .ok_or_else(|| format!("there is no variable {name}; {}", advice(name, variables.keys())))?;

    // The author of a text that is only the reference wants the value to be the whole script or selector.
    let is_part = *text.value != format!("${{{reference}}}");
    let Some(special) = value.chars().find(|it| is_part && !it.is_alphanumeric() && !INERT.contains(*it))
    else {
        return Ok(value);
    };
    match text.reader {
        Reader::Shell => Err(format!(
            "the value of {name} contains {special:?}, which the shell would interpret; write the command as a list, \
             or pass the value in `environment`"
        )),
        Reader::Selector => {
            Err(format!("the value of {name} contains {special:?}, which would change the selector"))
        }
        Reader::Process | Reader::Content | Reader::Quorate => Ok(value),
    }
}

/// Warns of something that looks like a reference, but stays as it is.
fn literal_warning(text: &Text<'_>, variables: Option<&Variables>) -> Option<String> {
    let first = |is_known: &dyn Fn(&str) -> bool| {
        references::split(text.value, is_known).into_iter().find_map(|(_, name)| name)
    };
    let opt_in = if variables.is_some() { "" } else { ", and add `variables = {}` to the file" };

    let misspelled = |variables: &Variables| {
        let written = first(&|it| !is_variable(it) && meant(it, variables).is_some())?;
        Some(format!(
            "${{{written}}} stays literal; write ${{var.{}}} for the variable",
            meant(written, variables)?
        ))
    };
    let port = || {
        let name = first(&is_port).filter(|_| !text.reader.takes_ports())?;
        Some(format!("${{{name}}} stays literal: only commands and `environment` can refer to ports"))
    };

    match (text.reader, variables) {
        (Reader::Content, _) => variables.and_then(|_| port()),
        (Reader::Process, _) if let Some((written, name)) = port_variable(text.value) => Some(format!(
            "{written} stays literal, because no shell reads this text; write ${{{name}}}{opt_in}"
        )),
        (_, None) => first(&|name| is_variable(name) || is_port(name))
            .map(|name| format!("${{{name}}} stays literal, because the file has no `variables`")),
        (Reader::Shell, Some(_)) => None,
        (_, Some(variables)) => port().or_else(|| misspelled(variables)),
    }
}

/// The variable that the author of `${name}`, `${vars.name}` or `${ var.name }` has probably meant.
fn meant<'a>(written: &'a str, variables: &Variables) -> Option<&'a str> {
    let name = written.trim().rsplit('.').next()?;
    (variables.contains_key(name) && !is_port(written)).then_some(name)
}

/// The first use of a port's environment variable as a shell or Kubernetes writes it, and the reference that would work.
fn port_variable(text: &str) -> Option<(String, String)> {
    [("${", "}"), ("$(", ")"), ("$", "")].into_iter().find_map(|(open, close)| {
        text.split(open).skip(1).find_map(|rest| {
            let name = rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '_').next()?;
            let reference = match name.strip_prefix("PORT")? {
                "" => "port".to_owned(),
                other => format!("port.{}", other.strip_prefix('_')?.to_ascii_lowercase()),
            };
            Some((format!("{open}{name}{close}"), reference))
        })
    })
}
