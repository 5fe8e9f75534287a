//! Finds request options that no simulated client uses, and settings that are equal on all simulated
//! machines. No seed can find a bug that depends on such an option or setting.
//!
//! Requests are inspected through the API's descriptors, and settings through their `Debug` output, so new
//! options are covered automatically.

use crate::common::schema::{self, V1_REQUEST, V2_REQUEST};
use bytes::Bytes;
use prost_types::field_descriptor_proto::Type;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
};

thread_local! {
    /// `None`: nobody asks, so a run notes nothing.
    static USED: RefCell<Option<Options>> = const { RefCell::new(None) };
}

/// What runs have used.
#[derive(Default)]
pub(crate) struct Options {
    /// For each message, the numbers of the fields that had another value than their default.
    fields: BTreeMap<String, BTreeSet<u32>>,
    /// For each setting, up to two of its values.
    settings: BTreeMap<String, BTreeSet<String>>,
}

/// Notes a request that has reached a master, if anybody asks.
pub(crate) fn note_request(message: &str, request: &impl quorate_proto::wire::Wire) {
    USED.with_borrow_mut(|used| {
        if let Some(used) = used {
            used.add_message(message, request.encode_to_vec().into());
        }
    });
}

/// Notes the settings with which a machine starts, if anybody asks.
pub(crate) fn note_settings(machine: &str, settings: &impl Debug) {
    USED.with_borrow_mut(|used| {
        if let Some(used) = used {
            used.add_settings(machine, &format!("{settings:#?}"));
        }
    });
}

impl Options {
    /// Adds what a run on this thread uses.
    pub(crate) fn watch(self, run: impl FnOnce()) -> Self {
        USED.set(Some(self));
        run();
        USED.take().expect("no run takes it away")
    }

    fn add_message(&mut self, message: &str, bytes: Bytes) {
        for encoded in schema::split(bytes) {
            self.fields.entry(message.to_owned()).or_default().insert(encoded.number);

            let field =
                schema::fields_of(message).iter().find(|it| it.number().cast_unsigned() == encoded.number);
            if let Some(field) = field.filter(|field| field.r#type() == Type::Message) {
                self.add_message(field.type_name(), encoded.value);
            }
        }
    }

    /// Reads the text of `{:#?}`. A field of the outermost struct counts as one setting, and so does each field of a struct in it.
    fn add_settings(&mut self, machine: &str, text: &str) {
        const INDENT: usize = 4;
        let mut values: BTreeMap<String, String> = BTreeMap::new();
        let mut outer = String::new();
        let mut name = String::new();

        for line in text.lines().skip(1) {
            let content = line.trim_start();
            let depth = (line.len() - content.len()) / INDENT;

            match content.split_once(": ") {
                Some((field, value)) if depth == 1 => {
                    name = format!("{machine}: {field}");
                    // A struct has a name, and a map has none.
                    outer = if value.ends_with(" {") { name.clone() } else { String::new() };
                    if !outer.is_empty() {
                        continue;
                    }
                }
                Some((field, _)) if depth == 2 && !outer.is_empty() => name = format!("{outer}.{field}"),
                _ => {}
            }
            values.entry(name.clone()).or_default().push_str(content);
        }

        for (name, value) in values {
            // A name decides nothing.
            if value.ends_with("\",") {
                continue;
            }

            let seen = self.settings.entry(name).or_default();
            if seen.len() < 2 {
                seen.insert(value);
            }
        }
    }

    /// The fields that no request has had, and the settings that have had only one value.
    pub(crate) fn unused(&self) -> Vec<String> {
        let mut unused = Vec::new();
        let mut visited = BTreeSet::new();
        let mut open = vec![V1_REQUEST, V2_REQUEST];

        while let Some(message) = open.pop() {
            if !visited.insert(message) {
                continue;
            }

            for field in schema::fields_of(message) {
                let number = field.number().cast_unsigned();
                if !self.fields.get(message).is_some_and(|used| used.contains(&number)) {
                    unused.push(format!("{}.{}", &message[1..], field.name()));
                } else if field.r#type() == Type::Message {
                    open.push(field.type_name());
                }
            }
        }

        unused.extend(
            self.settings.iter().filter(|(_, values)| values.len() < 2).map(|(name, _)| name.clone()),
        );
        unused.sort();
        unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::contract::Timing;
    use quorate_proto::v1 as pb;

    #[test]
    fn a_field_counts_once_it_has_another_value_than_its_default() {
        let get = |stale| pb::ClientRequest { body: Some(pb::GetRequest { key: "k".into(), stale }.into()) };
        let is_unused =
            |options: &Options, name: &str| options.unused().contains(&format!("quorate.v1.{name}"));

        let options = Options::default().watch(|| note_request(V1_REQUEST, &get(false)));
        assert!(is_unused(&options, "GetRequest.stale") && is_unused(&options, "ClientRequest.put"));
        assert!(!is_unused(&options, "GetRequest.key"));

        let options = options.watch(|| note_request(V1_REQUEST, &get(true)));
        assert!(!is_unused(&options, "GetRequest.stale"));
    }

    #[test]
    fn a_setting_counts_once_it_has_had_two_values() {
        #[derive(Debug)]
        #[expect(dead_code, reason = "only `Debug` reads them")]
        struct Machine {
            names: Vec<u8>,
            timing: Timing,
        }

        let other = Timing { read_lease_drift_ppm: Some(1), ..Timing::default() };
        let options = Options::default().watch(|| {
            note_settings("m", &Machine { names: vec![1], timing: Timing::default() });
            note_settings("m", &Machine { names: vec![2], timing: other });
        });

        let unused = Vec::from_iter(options.unused().into_iter().filter(|name| name.starts_with("m: ")));
        let constant = ["disk_stall", "election_max", "election_min", "heartbeat", "request_timeout"];
        assert_eq!(unused, constant.map(|name| format!("m: timing.{name}")));
    }
}
