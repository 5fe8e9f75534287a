//! `quorate config`: the settings that the processes of a system share.

pub(super) mod files;
pub(crate) mod yaml;

use super::{Shared, feed::WatchArgs};
use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use pb::SettingSource;
use quorate_core::command::configuration::{is_under, path};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf};

const EXAMPLES: &str = "\
These commands manage settings that the cluster stores for your applications. They do not configure Quorate itself. A key is a \
path such as /master/port, which you can also write as Master.Port.

Examples:
  Load all YAML files in a directory tree. Values that were set with `config set` are preserved:
    quorate config load configs/
  Set a value, and read it back:
    quorate config set proxy.timeout 5s
    quorate config get proxy.timeout
  List the settings under a prefix, and watch them for changes:
    quorate config list proxy
    quorate config watch proxy";

/// The subcommands of `quorate config`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ConfigCommand {
    /// Load settings from YAML files in one atomic change
    #[command(after_help = EXAMPLES)]
    Load {
        /// Files, or directories to search recursively for .yaml and .yml files. If two files set the same key, the later file
        /// wins
        #[arg(required = true)]
        paths: Vec<PathBuf>,
        /// Also overwrite values that were set with `config set`
        #[arg(long)]
        overwrite: bool,
    },
    /// Print the values of one or more keys. Fails if any key is missing
    #[command(after_help = EXAMPLES)]
    Get {
        /// Keys to read
        #[arg(required = true)]
        keys: Vec<String>,
    },
    /// List the settings under a prefix
    #[command(after_help = EXAMPLES)]
    List {
        /// Key prefix to list
        #[arg(default_value = "/")]
        prefix: String,
    },
    /// Set a value. A later `config load` keeps this value, unless you pass --overwrite
    #[command(after_help = EXAMPLES)]
    Set {
        /// Key to set
        key: String,
        /// New value
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Delete a setting
    #[command(after_help = EXAMPLES)]
    Delete {
        /// Key to delete
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        key: String,
        /// Also delete all settings under the key
        #[arg(long)]
        prefix: bool,
    },
    /// Watch the settings under a prefix, and print each change
    #[command(after_help = EXAMPLES)]
    Watch {
        /// Key prefix to watch
        #[arg(default_value = "/")]
        prefix: String,
        #[command(flatten)]
        watch: WatchArgs,
    },
}

impl ConfigCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let format = shared.output;

        let mut change = pb::ConfigureRequest::default();
        match self {
            Self::Get { keys } => return get(&cluster, keys, Vec::new(), format).await,
            Self::List { prefix } => return get(&cluster, Vec::new(), vec![prefix], format).await,
            Self::Watch { prefix, watch } => {
                let prefix = path("prefix", &prefix).map_err(|refusal| Failure::usage(refusal.message))?;
                return watch.run(&cluster, pb::Feed::Configuration, format, |it| changes(it, &prefix)).await;
            }
            Self::Load { paths, overwrite } => {
                change.set = files::read(&paths).map_err(Failure::usage)?;
                change.set_source(if overwrite {
                    SettingSource::FilesOverwrite
                } else {
                    SettingSource::Files
                });
            }
            Self::Set { key, value } => change.set.push(pb::Pair { name: key, value }),
            Self::Delete { key, prefix: false } => change.delete_keys.push(key),
            Self::Delete { key, prefix: true } => change.delete_prefixes.push(key),
        }

        let pb::ConfigureReply { changed, deleted, kept } = cluster.call(change).await?;
        if format == Format::Json {
            return output::json(&json!({ "changed": changed, "deleted": deleted, "kept": kept }));
        }

        for key in kept {
            output::line(&format!("{key} keeps the value that was set by hand; --overwrite replaces it"))?;
        }
        output::line(&format!("{changed} changed, {deleted} deleted"))
    }
}

/// Prints the values of `keys`, or a table of the settings below `prefixes`.
async fn get(
    cluster: &Client,
    keys: Vec<String>,
    prefixes: Vec<String>,
    format: Format,
) -> Result<(), Failure> {
    let reply = cluster.call(pb::GetConfigurationRequest { keys: keys.clone(), prefixes }).await?;
    if format == Format::Json {
        let settings: Value = reply.settings.iter().map(to_json).collect();
        return output::json(&json!({ "settings": settings, "position": reply.position }));
    }

    if !keys.is_empty() {
        // The reply has each setting once, and a script counts on a value for each key.
        let values: BTreeMap<_, _> = reply.settings.iter().map(|it| (it.key.as_str(), &it.value)).collect();
        let mut asked = keys.iter().filter_map(|key| values.get(path("key", key).ok()?.as_str()).copied());
        return asked.try_for_each(|value| output::line(value));
    }

    let mut table = Table::new(["KEY", "SET BY", "VALUE"]);
    for setting in reply.settings {
        table.row([setting.key, if setting.from_file { "file" } else { "hand" }.to_owned(), setting.value]);
    }
    table.print()
}

/// A line for each key below the prefix that a message changes.
fn changes(message: &pb::FeedMessage, prefix: &str) -> Vec<(String, Value)> {
    let Some(pb::feed_message::Body::Configuration(change)) = &message.body else { return Vec::new() };
    let deleted = change.deleted.iter().filter(|key| is_under(key, prefix));
    let deleted = deleted.map(|key| (format!("{key} is deleted"), json!({ "key": key, "deleted": true })));
    let set = change.set.iter().filter(|setting| is_under(&setting.key, prefix));
    let set = set.map(|it| (format!("{} = {}", it.key, output::word(it.value.as_bytes())), to_json(it)));
    deleted.chain(set).collect()
}

fn to_json(setting: &pb::Setting) -> Value {
    json!({ "key": setting.key, "value": setting.value, "from_file": setting.from_file })
}
