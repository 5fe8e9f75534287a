//! Entry points to the parsers of the program, for the targets in `fuzz/`. An error is the message that a user would get.
//!
//! None of them touches a file, a process or a socket that its input names: the keys that would are taken out first.

pub use crate::cli::etcd::fuzzing::etcd_settings;
pub use quorate_worker::fuzzing::binlog_records;

use crate::{
    cli::{
        configuration::yaml,
        job::{self, fields::Fields, selector},
        migration::files,
    },
    config::{
        agent::{AgentRole, AgentSettings},
        document::{self, Node, Value},
        encoding, environment, file, host,
        keys::{Key, Role as _},
        layer::{Layer, Origin},
        server::{ServerRole, ServerSettings},
        values,
    },
    failure::Failure,
};
use quorate_proto::{v1 as pb, v2};
use std::{collections::BTreeMap, path::Path};

/// The name of a file of settings in errors.
pub const SETTINGS_FILE: &str = "settings.toml";
/// The settings for which an executor reads a directory, or the machine's certificates.
const READ_FROM_DISK: [&str; 2] = ["secrets_dir", "s3.url"];

/// The result of a parser.
pub type Parsed<T> = Result<T, String>;

/// A job of a file: its id, its definition, and that as `quorate job plan` shows it.
pub type Job = (String, v2::JobDefinition, BTreeMap<String, String>);

fn message(failure: Failure) -> String {
    failure.message
}

/// The text of a file.
pub fn text(bytes: &[u8]) -> Parsed<String> {
    encoding::decode(bytes)
}

/// The documents of a file, each as JSON in which every scalar is a string.
pub fn documents(name: &Path, text: &str) -> Parsed<Vec<serde_json::Value>> {
    Ok(document::parse(name, text)?.iter().map(|node| serde_json::json!(node)).collect())
}

/// The jobs of a file, in the order in which they are applied.
pub fn jobs(name: &Path, text: &str) -> Parsed<Vec<Job>> {
    let mut documents = document::parse(name, text);
    documents.iter_mut().flatten().for_each(remove_sources);

    let jobs =
        job::file::of_documents([(name, documents)], &job::variables::Values::default()).map_err(message)?;
    let shown = |job: job::file::JobFile| {
        let fields = Fields::of(&job.kept).0;
        (job.id, job.definition, fields)
    };
    Ok(jobs.into_iter().map(shown).collect())
}

/// Removes every spelling of the key `source`, which names a file that a job brings along.
fn remove_sources(node: &mut Node) {
    match &mut node.value {
        Value::Text(_) => {}
        Value::List(items) => items.iter_mut().for_each(remove_sources),
        Value::Map(map) => {
            map.retain(|key, _| !key.replace(['_', '-'], "").eq_ignore_ascii_case("source"));
            map.values_mut().for_each(remove_sources);
        }
    }
}

/// The sources of a file.
pub fn sources(name: &Path, text: &str) -> Parsed<Vec<pb::PutSource>> {
    files::all(name, document::parse(name, text), |node| {
        files::checked_source(node).map(|(source, _)| source)
    })
    .map_err(message)
}

/// The migration tasks of a file.
pub fn tasks(name: &Path, text: &str) -> Parsed<Vec<pb::PutTask>> {
    files::all(name, document::parse(name, text), |node| files::checked_task(node).map(|(task, _)| task))
        .map_err(message)
}

/// The settings that `quorate config load` finds in a file.
pub fn shared_settings(text: &str) -> Parsed<BTreeMap<String, String>> {
    yaml::settings(text)
}

/// Whose settings are read.
#[derive(Clone, Copy, Debug)]
pub enum Role {
    /// `quorate server`.
    Master,
    /// `quorate agent`.
    Executor,
}

impl Role {
    const fn keys(self) -> &'static [Key] {
        match self {
            Self::Master => ServerRole::KEYS,
            Self::Executor => AgentRole::KEYS,
        }
    }

    /// The names of all settings.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.keys().iter().map(|key| key.name)
    }

    /// The environment variables that say the same as a file.
    pub fn variables(self, text: &str) -> Parsed<Vec<(String, String)>> {
        let layer = self.file(text).map_err(message)?;
        let variable = |key: &Key| Some((key.variable.to_owned(), layer.get(key.name)?.text.clone()));
        Ok(self.keys().iter().filter_map(variable).collect())
    }

    /// The checked settings of a file and of variables. Those of a master are a file again, those of an executor a dump.
    pub fn settings(self, text: &str, variables: &[(String, String)]) -> Parsed<String> {
        let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
        let given =
            self.file(text).and_then(|file| Ok(file.under(environment::read(variables, self.keys())?)));
        let given = given.map_err(message)?;

        let mut layer = Layer::default();
        for name in self.names().filter(|name| !READ_FROM_DISK.contains(name)) {
            given.get(name).inspect(|it| layer.set(name, it.text.clone(), it.origin.clone()));
        }

        match self {
            Self::Master => ServerSettings::resolve(&layer, None).map(|settings| settings.to_toml()),
            Self::Executor => {
                // The default number of slots would be read from the machine.
                let mut slots = Layer::default();
                slots.set("slots", "1".to_owned(), Origin::Flag("slots"));
                AgentSettings::resolve(&slots.under(layer), "127.0.0.1:7701").map(|it| format!("{it:?}"))
            }
        }
        .map_err(message)
    }

    fn file(self, text: &str) -> Result<Layer, Failure> {
        file::parse(text, Path::new(SETTINGS_FILE), self.keys(), "quorate")
    }
}

/// The conditions of a selector.
pub fn selectors(text: &str) -> Parsed<Vec<v2::Selector>> {
    selector::parse(text)
}

/// Parses a value, and returns it as a dump and as the program writes it.
pub type Rewrite = fn(&str) -> Parsed<(String, String)>;

/// The kinds of values in flags and settings.
pub const VALUES: [(&str, Rewrite); 7] = [
    ("duration", |text| {
        values::parse_duration(text).map(|it| (format!("{it:?}"), values::format_duration(it)))
    }),
    ("size", |text| values::parse_size(text).map(|it| (format!("{it:?}"), it.to_string()))),
    ("amounts", |text| host::parse_amounts(text).map(|it| (format!("{it:?}"), host::format_amounts(&it)))),
    ("members", |text| {
        values::parse_members(text).map(|it| (format!("{it:?}"), values::format_members(&it)))
    }),
    ("endpoints", |text| values::parse_endpoints(text).map(|it| (format!("{it:?}"), it.join(",")))),
    ("lease", |text| values::parse_lease_id(text).map(|it| (format!("{it:?}"), format!("{it:x}")))),
    ("url", |text| quorate_net::address_of_url(text).map(|it| (it.clone(), format!("http://{it}")))),
];
