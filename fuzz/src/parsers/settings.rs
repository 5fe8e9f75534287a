//! The settings of masters and executors, from files and variables, and those that `quorate etcd` takes from etcd.

use super::{assert_located, first_line};
use quorate::fuzzing::{self, Role, SETTINGS_FILE, etcd_settings};

/// Reads settings. The first line says whose they are: `server`, `agent` or `etcd`.
///
/// # Panics
/// When an error names neither a line nor a setting, or when the same settings in another form are read differently.
pub fn run(bytes: &[u8]) {
    let Some((command, bytes)) = first_line(bytes) else { return };
    let Ok(text) = fuzzing::text(bytes) else { return };

    match command {
        "server" => own(Role::Master, &text),
        "agent" => own(Role::Executor, &text),
        "etcd" => of_etcd(&text),
        _ => {}
    }
}

/// The text is a file in TOML.
fn own(role: Role, text: &str) {
    let variables = match role.variables(text) {
        Ok(variables) => variables,
        Err(why) => return assert_located(&why, SETTINGS_FILE, text),
    };

    let from_file = role.settings(text, &[]);
    assert_eq!(from_file.as_ref().ok(), role.settings("", &variables).as_ref().ok(), "as {variables:?}");

    match (from_file, role) {
        (Err(why), _) => assert!(role.names().any(|name| why.contains(name)), "{why:?} names no setting"),
        // A master that joins, or runs in a pod, prints no members: it asks others for them.
        (Ok(printed), Role::Master) if printed.contains("\n[members]\n") => {
            assert_eq!(role.settings(&printed, &[]).as_ref(), Ok(&printed));
        }
        (Ok(_), _) => {}
    }
}

/// The text has an argument or a variable on each line, and after an empty line the file that `config-file` names.
fn of_etcd(text: &str) {
    let (words, file) = text.split_once("\n\n").unwrap_or((text, ""));
    let (variables, arguments): (Vec<_>, Vec<_>) = words.lines().partition(|word| word.starts_with("ETCD_"));
    let variables = variables.iter().filter_map(|word| word.split_once('='));

    let Ok(settings) = etcd_settings(
        arguments.into_iter().map(str::to_owned).collect(),
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        file,
    ) else {
        return;
    };

    // The name of a file has no effect in a file, and would have one as a flag.
    if settings["config-file"].is_empty() {
        let flags = settings.iter().map(|(name, value)| format!("--{name}={value}"));
        assert_eq!(etcd_settings(flags.collect(), Vec::new(), "").as_ref(), Ok(&settings), "as flags");

        let variable = |name: &str| format!("ETCD_{}", name.to_uppercase().replace('-', "_"));
        let variables = settings.iter().map(|(name, value)| (variable(name), value.clone()));
        assert_eq!(
            etcd_settings(Vec::new(), variables.collect(), "").as_ref(),
            Ok(&settings),
            "as variables"
        );
    }
}
