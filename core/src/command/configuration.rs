//! The keys of the shared configuration, and the checks of requests that change it.

use super::{
    LogCommand,
    catalog::command,
    field::{Checked, at_most},
};
use crate::{
    limits::{NAME_BYTES, PAIR_VALUE_BYTES, SETTING_PREFIXES, SETTINGS},
    refuse::invalid,
};
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// A key or a prefix as it is stored: `Master.Port` is `/master/port`.
///
/// # Errors
/// The text is too long, or has `..` or a control character. The refusal names `field`.
pub fn path(field: &str, text: &str) -> Result<String, pb::Refusal> {
    let parts: Vec<&str> = text.split(['/', '.']).filter(|part| !part.is_empty()).collect();
    // Only A to Z: what the lower case of other letters is depends on the version of Unicode, and so on the program.
    let path = format!("/{}", parts.join("/")).to_ascii_lowercase();
    if path.len() > NAME_BYTES || text.contains("..") || text.contains(char::is_control) {
        let shown: String = text.chars().take(80).collect();
        return Err(invalid(format!(
            "{field}: {shown:?} must be a path such as /master/port, of at most {NAME_BYTES} bytes, without \"..\" and control characters"
        )));
    }
    Ok(path)
}

/// Whether a key is the prefix itself, or below it. Both are [paths](path).
#[must_use]
pub fn is_under(key: &str, prefix: &str) -> bool {
    key.strip_prefix(prefix).is_some_and(|rest| prefix == "/" || rest.is_empty() || rest.starts_with('/'))
}

fn key(field: &str, text: &str) -> Checked<String> {
    let key = path(field, text)?;
    if key == "/" {
        return Err(invalid(format!("{field}: a key is empty: it must be a path such as /master/port")));
    }
    Ok(key)
}

pub(crate) fn keys(field: &str, texts: &[String]) -> Checked<Vec<String>> {
    at_most(field, texts, SETTINGS)?;
    texts.iter().map(|text| key(field, text)).collect()
}

pub(crate) fn prefixes(field: &str, texts: &[String]) -> Checked<Vec<String>> {
    at_most(field, texts, SETTING_PREFIXES)?;
    texts.iter().map(|text| path(field, text)).collect()
}

pub(super) fn configure(request: &pb::ConfigureRequest) -> Checked<LogCommand> {
    let source = request.source;
    if pb::SettingSource::try_from(source).is_err() {
        return Err(invalid(format!(
            "source is {source}: it must be 0 (an operator), 1 (files) or 2 (files that overwrite)"
        )));
    }

    at_most("set", &request.set, SETTINGS)?;
    let mut set = BTreeMap::new();
    for pair in &request.set {
        let key = key("set", &pair.name)?;
        let size = pair.value.len();
        if size > PAIR_VALUE_BYTES {
            return Err(invalid(format!("set: {key} has {size} bytes: {PAIR_VALUE_BYTES} is the limit")));
        }
        set.insert(key, pair.value.clone());
    }

    let request = pb::ConfigureRequest {
        request_id: None,
        set: set.into_iter().map(|(name, value)| pb::Pair { name, value }).collect(),
        source,
        delete_keys: keys("delete_keys", &request.delete_keys)?,
        delete_prefixes: prefixes("delete_prefixes", &request.delete_prefixes)?,
    };
    Ok(command(request))
}
