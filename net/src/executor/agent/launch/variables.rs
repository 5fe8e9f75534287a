//! How a task's variables reach its container. In the engine's environment they would act on the engine, and its arguments are
//! public. So they go into a file, which has one line for each and knows no quoting.

use super::environment::Environment;
use std::ffi::OsString;

/// A task's variables, in the forms that an engine takes.
#[derive(Debug, Default)]
pub(crate) struct Variables {
    /// The content for `--env-file`.
    pub(crate) file: String,
    /// Arguments for the values of several lines. No secret is among them.
    pub(crate) arguments: Vec<String>,
}

impl Variables {
    /// The error names a variable that cannot be passed, and never shows a value.
    pub(crate) fn new(environment: &Environment, secrets: &[(String, OsString)]) -> Result<Self, String> {
        let mut variables = Self::default();

        for (name, value) in &environment.0 {
            let name = name.to_string_lossy();
            // To an engine, `#` begins a comment, and `*` may ask for its own variables.
            if name.contains(|it: char| !it.is_ascii_graphic() || "#*".contains(it)) {
                return Err(format!(
                    "variable {name:?}: in a container, a name is ASCII without spaces, # and *"
                ));
            }

            let is_secret = secrets.iter().any(|(secret, _)| *secret == name);
            match value.to_str() {
                Some(value) if !value.contains(['\n', '\r']) => {
                    variables.file.extend([&name, "=", value, "\n"]);
                }
                Some(value) if !is_secret => variables.arguments.push(format!("--env={name}={value}")),
                _ => {
                    return Err(format!(
                        "secret {name}: in a container, a secret variable is one line of UTF-8: give it a path"
                    ));
                }
            }
        }
        Ok(variables)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pass(name: &str, value: &str) -> Result<Variables, String> {
        Variables::new(
            &Environment([(name.into(), value.into())].into()),
            &[("KEY".to_owned(), value.into())],
        )
    }

    #[test]
    fn a_secret_is_never_an_argument() {
        let passed = pass("KEY", " 'a' #b ").unwrap();
        assert_eq!((passed.file.as_str(), passed.arguments.len()), ("KEY= 'a' #b \n", 0));

        let refusal = pass("KEY", "hush\nhush").unwrap_err();
        assert!(refusal.starts_with("secret KEY:") && !refusal.contains("hush"), "{refusal}");
    }

    #[test]
    fn no_variable_becomes_two_lines_or_none() {
        let passed = pass("TEXT", "a\nHOME").unwrap();
        assert_eq!(passed.arguments, ["--env=TEXT=a\nHOME"]);
        assert_eq!(passed.file, "");

        for name in ["HOME\nA", "#A", " A", "A*"] {
            assert!(pass(name, "1").is_err(), "{name}");
        }
    }
}
