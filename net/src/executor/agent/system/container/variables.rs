//! How a task's variables reach its container. In the engine's environment they would act on the engine, and its arguments are
//! public. So they go into a file, which has one line for each and knows no quoting.

use super::super::environment::Environment;
use std::{
    env,
    ffi::{OsStr, OsString},
    fs,
    path::PathBuf,
};

const PROXIES: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];

/// A task's variables, in the forms that an engine takes.
#[derive(Debug, Default)]
pub(super) struct Variables {
    /// The content for `--env-file`.
    pub(super) file: String,
    /// Arguments for the values of several lines. No secret is among them.
    pub(super) arguments: Vec<String>,
}

impl Variables {
    /// The error names a variable that cannot be passed, and never shows a value.
    pub(super) fn new(environment: &Environment, secrets: &[(String, OsString)]) -> Result<Self, String> {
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

    /// Docker gives a container the proxies of the executor's `config.json`, whose addresses may have passwords. Only an argument keeps
    /// each out; a line of the file does not.
    pub(super) fn keep_out_proxies(
        &mut self,
        environment: &Environment,
        secrets: &[(String, OsString)],
    ) -> Result<(), String> {
        let folder = env::var_os("DOCKER_CONFIG")
            .map(PathBuf::from)
            .or_else(|| Some(env::home_dir()?.join(".docker")));
        let settings = folder.and_then(|folder| fs::read_to_string(folder.join("config.json")).ok());
        if !settings.is_some_and(|settings| settings.contains("\"proxies\"")) {
            return Ok(());
        }

        for name in PROXIES.into_iter().flat_map(|name| [name.to_owned(), name.to_lowercase()]) {
            if secrets.iter().any(|(secret, _)| *secret == name) {
                return Err(format!(
                    "secret {name}: docker would replace it by the executor's proxy: give it a path"
                ));
            }
            let value = environment.0.get(OsStr::new(&name)).cloned().unwrap_or_default();
            self.arguments.push(format!("--env={name}={}", value.display()));
        }
        Ok(())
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
