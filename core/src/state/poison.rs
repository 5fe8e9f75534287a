//! A *poison entry* is a committed entry that panics when it is applied, on every master and at every start.

use crate::{codec, entry::Entry, level::FEATURE_LEVEL};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The name of the command in an entry, without its content, which may be secret.
#[must_use]
pub fn command_kind(entry: &Entry) -> String {
    if entry.data.is_empty() {
        return "Empty".to_owned();
    }

    // The decoder may be what panics.
    let decoded = catch_unwind(AssertUnwindSafe(|| codec::decode_proposal(&entry.data, FEATURE_LEVEL)));
    let Ok(Ok(proposal)) = decoded else { return "Unreadable".to_owned() };
    proposal.command.name().to_owned()
}

/// Runs `apply`. If that panics, panics again with the entry's index and kind, so the broken state is never used.
pub(crate) fn naming_panics<T>(entry: &Entry, apply: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(apply)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        let kind = command_kind(entry);
        let advice = match kind.contains("Application") {
            true => "fix the application, or return to its previous program; as a last resort,",
            false => "this is a bug: if every master crashes at this entry,",
        };
        panic!(
            "applying entry {index} ({kind}) panicked: {text}; {advice} \
             `quorate recover --before {index}` drops it; see \"A poison entry\" in docs/operations/recovery.md",
            index = entry.index,
        )
    })
}

/// The poison entry for the test of the runbook. No shipped build has it.
#[cfg(feature = "next-format")]
pub(super) fn inject(command: &crate::command::LogCommand) {
    if let crate::command::LogCommand::Put { key, .. } = command {
        assert!(key != "injected-poison-entry", "an injected panic");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        command::{Command, Proposal},
        types::{ClusterTime, Index, Term},
    };

    #[test]
    fn a_panic_names_its_entry_and_not_the_content() {
        let command = Command::Put { key: "secret".into(), value: "secret".into() };
        let data = codec::encode(&Proposal { time: ClusterTime(0), wall_ms: 0, request: None, command });
        let entry = Entry { term: Term(1), index: Index(7), data };

        let panic =
            catch_unwind(AssertUnwindSafe(|| naming_panics::<()>(&entry, || panic!("why")))).unwrap_err();
        let text = panic.downcast_ref::<String>().unwrap();
        assert!(
            text.starts_with("applying entry 7 (Put) panicked: why;") && !text.contains("secret"),
            "{text}"
        );
    }
}
