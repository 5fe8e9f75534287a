//! Reads etcd's settings without starting anything: this command's part of [`crate::fuzzing`].

use super::{addresses, flags::Given, limits, max_streams, members::initial_cluster, table::HONOURED};
use crate::{cli::configuration::yaml, failure::Failure};
use std::collections::BTreeMap;

/// The texts of etcd's honoured settings, once those that name no file are checked. `file` is the text of any `config-file`.
///
/// # Errors
/// The message of the first refusal.
pub fn etcd_settings(
    arguments: Vec<String>,
    variables: Vec<(String, String)>,
    file: &str,
) -> Result<BTreeMap<&'static str, String>, String> {
    let checked = |given: Given| {
        given.refuse_unsafe()?;
        limits(&given)?;
        max_streams(&given)?;
        initial_cluster(&given)?;
        for (name, ..) in HONOURED.iter().filter(|(name, ..)| name.ends_with("-urls")) {
            given.parse(name, addresses)?;
        }
        Ok(HONOURED.iter().map(|(name, ..)| (*name, given.text(name).to_owned())).collect())
    };

    let given = Given::read(arguments, variables.into_iter(), |_| yaml::settings(file));
    given.and_then(checked).map_err(|failure: Failure| failure.message)
}
