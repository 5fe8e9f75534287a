//! The settings that the processes of a system share. All of them fit into one request and one reply, so nobody sees half a
//! change.

use super::{Tables, Txn, feeds};
use crate::{
    command::configuration::{is_under, keys, prefixes},
    limits::{CONFIGURATION_BYTES, SETTINGS},
    refuse::{exhausted, not_found},
    state::{
        boxed::BoxedMap,
        feature::Outcome,
        records::{Record, require_own_id},
        shared::View,
    },
    types::Timestamp,
};
use pb::{Feed, SettingSource, client_reply::Body, feed_message};
use quorate_proto::v1 as pb;
use std::{collections::BTreeSet, sync::Arc};

/// How many of the missing keys a refusal names.
const NAMED: usize = 10;

/// Settings by their keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    settings: BoxedMap<String, Arc<pb::Setting>>,
    /// The total size of all keys and values.
    bytes: usize,
}

impl Table {
    pub(crate) fn len(&self) -> usize {
        self.settings.len()
    }

    fn get(&self, key: &str) -> Option<&pb::Setting> {
        self.settings.get(key).map(AsRef::as_ref)
    }

    /// The settings below a path, in order of their keys.
    fn under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a pb::Setting> {
        let from =
            self.settings.range(prefix.to_owned()..).take_while(move |(key, _)| key.starts_with(prefix));
        from.filter(|(key, _)| is_under(key, prefix)).map(|(_, setting)| setting.as_ref())
    }

    fn set(&mut self, key: &str, new: Option<pb::Setting>) {
        self.bytes -= self.settings.remove(key).map_or(0, |old| key.len() + old.value.len());
        let Some(new) = new else { return };
        self.bytes += key.len() + new.value.len();
        self.settings.insert(key.to_owned(), Arc::new(new));
    }
}

/// The name of a setting's record: its key without the first slash.
fn name(key: &str) -> String {
    key.strip_prefix('/').unwrap_or(key).to_owned()
}

impl Record for pb::Setting {
    type Tables = Tables;

    fn changed(tables: &mut Tables, name: &String, new: Option<Self>) {
        tables.configuration.set(&format!("/{name}"), new);
    }

    fn stored(tables: &Tables, name: &String) -> Option<Self> {
        tables.configuration.get(&format!("/{name}")).cloned()
    }

    fn validate(&self, _: &Tables, id: &String) -> Result<(), String> {
        require_own_id(name(&self.key) == *id)
    }
}

/// Makes all changes of a request, or none.
pub(crate) fn configure(txn: &mut Txn<'_>, request: &pb::ConfigureRequest, at: Timestamp) -> Outcome {
    let (change, kept) = plan(&txn.tables().configuration, request)?;

    change.deleted.iter().for_each(|key| txn.delete::<pb::Setting>(&name(key)));
    change.set.iter().for_each(|setting| txn.put(&name(&setting.key), setting.clone()));

    let changed = change.set.len() as u32;
    let deleted = change.deleted.len() as u32;
    if changed + deleted > 0 {
        feeds::publish(txn, Feed::Configuration, at.0, Some(feed_message::Body::Configuration(change)));
    }
    Ok(Body::Configure(pb::ConfigureReply { changed, deleted, kept }))
}

/// Tries a request on a copy of the table. Returns what it changes, and the keys that keep an operator's different value.
fn plan(
    old: &Table,
    request: &pb::ConfigureRequest,
) -> Result<(pb::ConfigurationChange, Vec<String>), pb::Refusal> {
    let mut new = old.clone();
    let under = request.delete_prefixes.iter().flat_map(|prefix| old.under(prefix));
    let mut touched: BTreeSet<&String> = under.map(|it| &it.key).chain(&request.delete_keys).collect();
    touched.iter().for_each(|key| new.set(key, None));

    let from_file = request.source() != SettingSource::Operator;
    let mut kept = Vec::new();
    for pb::Pair { name: key, value } in &request.set {
        // With the source `Files`, a value that an operator has set is not overwritten.
        match new.get(key).filter(|it| !it.from_file && request.source() == SettingSource::Files) {
            Some(operators) => kept.extend((operators.value != *value).then(|| key.clone())),
            None => new.set(key, Some(pb::Setting { key: key.clone(), value: value.clone(), from_file })),
        }
        touched.insert(key);
    }

    if new.len() > SETTINGS || new.bytes > CONFIGURATION_BYTES {
        return Err(exhausted(format!(
            "there would be {} settings of {} bytes: {SETTINGS} and {CONFIGURATION_BYTES} are the limits; delete some",
            new.len(),
            new.bytes
        )));
    }

    let mut change = pb::ConfigurationChange::default();
    for key in touched.into_iter().filter(|key| old.get(key) != new.get(key)) {
        match new.get(key) {
            Some(setting) => change.set.push(setting.clone()),
            None => change.deleted.push(key.clone()),
        }
    }
    Ok((change, kept))
}

impl Tables {
    /// Answers with the settings of these keys and prefixes, and the feed position from which to follow their changes.
    pub(super) fn get_configuration(
        &self,
        view: &View<'_>,
        request: &pb::GetConfigurationRequest,
    ) -> Outcome {
        let table = &self.configuration;
        let keys = keys("keys", &request.keys)?;
        let prefixes = prefixes("prefixes", &request.prefixes)?;

        let missing: Vec<&str> =
            keys.iter().map(String::as_str).filter(|key| table.get(key).is_none()).collect();
        if !missing.is_empty() {
            let (named, others) = missing.split_at(missing.len().min(NAMED));
            let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            return Err(not_found(format!("there is no setting {}{more}", named.join(", "))));
        }

        let under = prefixes.iter().flat_map(|prefix| table.under(prefix));
        let found = under.chain(keys.iter().filter_map(|key| table.get(key)));
        let mut seen = BTreeSet::new();
        let settings = found.filter(|setting| seen.insert(&setting.key)).cloned().collect();
        Ok(Body::GetConfiguration(pb::GetConfigurationReply {
            settings,
            position: feeds::end_of(view.index),
        }))
    }
}
