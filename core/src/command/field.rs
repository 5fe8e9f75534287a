//! Checks of single fields, from which the checks of whole requests are made. A refusal names its field.

use crate::{
    limits::{NAME_BYTES, PAIR_VALUE_BYTES, PATH_BYTES, VALUE_BYTES},
    mark::{self, CodePath},
    refuse::invalid,
    types::JobId,
};
use bytes::Bytes;
use core::fmt::Display;
use quorate_proto::v1 as pb;

/// The longest name of a volume, in bytes.
const VOLUME_NAME_BYTES: usize = 63;

/// A value that has passed its check, or the refusal of its request.
pub(super) type Checked<T> = Result<T, pb::Refusal>;

/// Checks that an address has the form `host:port`.
pub(super) fn address(field: &str, address: &str) -> Checked<()> {
    let good =
        address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    if good && address.len() <= PATH_BYTES {
        return Ok(());
    }

    let shown: String = address.chars().take(80).collect();
    Err(invalid(format!("{field} is {shown:?}: it must be host:port, with a port from 0 to 65535")))
}

/// Checks names and values, and returns them sorted by name. Each name may be there once.
pub(super) fn pairs(field: &str, pairs: &[pb::Pair]) -> Checked<Vec<pb::Pair>> {
    let most = crate::limits::ARGUMENTS;
    if pairs.len() > most {
        return Err(invalid(format!("{field} has {} pairs: {most} is the limit", pairs.len())));
    }

    let mut sorted = pairs.to_vec();
    sorted.sort_by(|left, right| left.name.cmp(&right.name));
    for pair in &sorted {
        if pair.name.is_empty() || pair.name.len() > NAME_BYTES || pair.name.contains(['=', '\0']) {
            let shown: String = pair.name.chars().take(80).collect();
            let message = format!(
                "{field}: a name is {shown:?}: it must have 1 to {NAME_BYTES} bytes, without = and NUL"
            );
            return Err(invalid(message));
        }
        if pair.value.len() > PAIR_VALUE_BYTES || pair.value.contains('\0') {
            let name = &pair.name;
            let size = pair.value.len();
            let message =
                format!("{field}: {name} has {size} bytes: {PAIR_VALUE_BYTES} is the limit, without NUL");
            return Err(invalid(message));
        }
    }

    match sorted.windows(2).find(|two| two[0].name == two[1].name) {
        Some(two) => {
            Err(invalid(format!("{field}: {} is there twice: each name may be there once", two[0].name)))
        }
        None => Ok(sorted),
    }
}

/// Checks that a number is in its range, and returns it; 0 stands for the default.
pub(super) fn number<T: Copy + Display + Ord + Default>(
    field: &str,
    value: T,
    least: T,
    most: T,
    default: T,
) -> Checked<T> {
    if value == T::default() {
        return Ok(default);
    }
    if value < least || value > most {
        mark::reach(CodePath::InvalidNumber);
        return Err(invalid(format!("{field} is {value}: it must be {least} to {most}, or 0 for {default}")));
    }
    Ok(value)
}

/// Refuses with the text `otherwise` unless the condition holds.
pub(super) fn require(holds: bool, otherwise: &str) -> Checked<()> {
    if holds { Ok(()) } else { Err(invalid(otherwise.to_owned())) }
}

/// Checks that a list has at most `most` items.
pub(super) fn at_most<T>(field: &str, items: &[T], most: usize) -> Checked<()> {
    if items.len() > most {
        return Err(invalid(format!("{field} has {} items: {most} is the limit", items.len())));
    }
    Ok(())
}

/// Checks a number that must be given, such as an id.
pub(super) fn above_zero(field: &str, value: u64) -> Checked<u64> {
    if value == 0 { Err(invalid(format!("{field} is 0: it must be above 0"))) } else { Ok(value) }
}

/// Checks that a value fits the store.
pub(super) fn value(field: &str, value: &Bytes) -> Checked<Bytes> {
    if value.len() > VALUE_BYTES {
        mark::reach(CodePath::InvalidValue);
        return Err(invalid(format!("{field} has {} bytes: {VALUE_BYTES} is the limit", value.len())));
    }
    Ok(value.clone())
}

/// Parses the id of a job.
pub(super) fn job_id(id: &str) -> Checked<JobId> {
    JobId::parse(id).ok_or_else(|| {
        mark::reach(CodePath::InvalidJobId);
        let shown: String = id.chars().take(80).collect();
        invalid(format!(
            "id is {shown:?}: it must have 1 to {} letters, digits, \"_\", \"-\" or \".\", and begin and end with a letter, \
             a digit or \"_\"",
            JobId::LENGTH_MAX
        ))
    })
}

/// Whether a volume can have this name. It becomes part of a path, and of the name of a variable.
#[must_use]
pub fn is_volume_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    (1..=VOLUME_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

pub(super) fn volume_name(field: &str, name: &str) -> Checked<()> {
    require(
        is_volume_name(name),
        &format!(
            "{field} is \"{name:.80}\": it must have 1 to {VOLUME_NAME_BYTES} lowercase letters, digits or underscores"
        ),
    )
}
