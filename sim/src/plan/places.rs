//! Finds the machines that a fault names, and renumbers them after some were removed. This works on the JSON of a
//! fault, so a new kind needs nothing here if its fields have the usual names.

use super::FaultKind;
use crate::common::endpoint::Actor;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

/// Fields with numbers of masters.
const MASTERS: [&str; 7] = ["master", "side", "masters", "from", "to", "order", "back"];
/// Fields with numbers of executors.
const EXECUTORS: [&str; 1] = ["executor"];
/// Fields with numbers of clients.
const CLIENTS: [&str; 1] = ["client"];

/// Returns the new number of a machine; `None`: it was removed.
type Move<'a> = &'a dyn Fn(u8) -> Option<u8>;

/// The new numbers of all machines.
#[derive(Clone, Copy)]
pub(crate) struct Moves<'a> {
    /// Those of the masters.
    pub(crate) master: Move<'a>,
    /// Those of the executors.
    pub(crate) executor: Move<'a>,
    /// Those of the clients.
    pub(crate) client: Move<'a>,
}

impl Moves<'_> {
    /// No machine gets another number.
    pub(crate) const NONE: Self = Self { master: &Some, executor: &Some, client: &Some };

    fn of(&self, name: &str) -> Option<Move<'_>> {
        let lists: [(&[&str], Move<'_>); 3] =
            [(&MASTERS, self.master), (&EXECUTORS, self.executor), (&CLIENTS, self.client)];
        lists.into_iter().find(|(names, _)| names.contains(&name)).map(|(_, place)| place)
    }
}

/// Whether a field contains numbers of machines.
pub(crate) fn names(field: &str) -> bool {
    Moves::NONE.of(field).is_some()
}

fn numbers(value: &Value) -> Vec<u8> {
    let one = |value: &Value| value.as_u64().and_then(|place| u8::try_from(place).ok());
    match value {
        Value::Array(all) => all.iter().filter_map(one).collect(),
        other => one(other).into_iter().collect(),
    }
}

/// The machine that a number in this field stands for, if it stands for one.
pub(crate) fn actor(field: &str, number: u8) -> Option<Actor> {
    let kinds = [
        (&MASTERS[..], Actor::Master(number)),
        (&EXECUTORS, Actor::Executor(number)),
        (&CLIENTS, Actor::Client(number)),
    ];
    kinds.into_iter().find(|(fields, _)| fields.contains(&field)).map(|(_, actor)| actor)
}

/// The machines that a fault names; all masters, if it names none.
#[must_use]
pub fn touches(kind: &FaultKind, masters: u8) -> Vec<Actor> {
    touched_by(kind, masters)
}

/// Like [`touches`], for the kind of a fault or of an action.
pub(crate) fn touched_by(kind: &impl Serialize, masters: u8) -> Vec<Actor> {
    let mut touched = Vec::new();
    if let Ok(Value::Object(fields)) = serde_json::to_value(kind) {
        for (name, value) in &fields {
            touched.extend(numbers(value).into_iter().filter_map(|number| actor(name, number)));
        }
    }
    if touched.is_empty() {
        touched.extend((0..masters).map(Actor::Master));
    }
    touched
}

/// The first field of a kind that names a machine for which `moves` has no number, with that machine.
pub(super) fn first_missing(kind: &impl Serialize, moves: Moves<'_>) -> Option<(String, u8)> {
    let Ok(Value::Object(fields)) = serde_json::to_value(kind) else {
        unreachable!("a kind is an enum with a tag, so its JSON is an object")
    };

    for (name, value) in fields {
        if let Some(place) = moves.of(&name)
            && let Some(missing) = numbers(&value).into_iter().find(|number| place(*number).is_none())
        {
            return Some((name, missing));
        }
    }
    None
}

/// The same fault or action with the new numbers. `None`: it names a machine that was removed.
pub(crate) fn moved<Kind: Serialize + DeserializeOwned>(kind: &Kind, moves: Moves<'_>) -> Option<Kind> {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(kind) else { return None };
    for (name, value) in &mut fields {
        if let Some(place) = moves.of(name) {
            *value = replace(value, place)?;
        }
    }
    serde_json::from_value(Value::Object(fields)).ok()
}

fn replace(value: &Value, place: Move<'_>) -> Option<Value> {
    let left: Vec<u8> = numbers(value).into_iter().filter_map(place).collect();
    match value {
        Value::Array(_) => (!left.is_empty()).then(|| Value::from(left)),
        _ => left.first().map(|&place| Value::from(place)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_follow_their_machines() {
        let master = |place: u8| [Some(0), None, Some(1)][usize::from(place)];
        let executor = |place: u8| (place > 0).then(|| place - 1);
        let moves = Moves { master: &master, executor: &executor, client: &|_| None };
        let cut = FaultKind::Cut { side: vec![1, 2] };
        assert_eq!(touches(&cut, 3), [Actor::Master(1), Actor::Master(2)]);
        assert_eq!(moved(&cut, moves), Some(FaultKind::Cut { side: vec![1] }));
        assert_eq!(moved(&FaultKind::Crash { master: 1 }, moves), None);
        assert_eq!(moved(&FaultKind::Cut { side: vec![1] }, moves), None);
        let frozen = FaultKind::MachineFreeze { executor: 2 };
        assert_eq!(touches(&frozen, 3), [Actor::Executor(2)]);
        assert_eq!(moved(&frozen, moves), Some(FaultKind::MachineFreeze { executor: 1 }));
        assert_eq!(moved(&FaultKind::ClientStall { client: 0 }, moves), None);
        let swizzle = FaultKind::SwizzleClog { order: vec![0, 1, 2], back: vec![2, 1], step_ms: 5 };
        let left = FaultKind::SwizzleClog { order: vec![0, 1], back: vec![1], step_ms: 5 };
        assert_eq!(moved(&swizzle, moves), Some(left));
        assert_eq!(touches(&FaultKind::Ring {}, 2), [Actor::Master(0), Actor::Master(1)]);
    }

    #[test]
    fn no_number_of_a_fault_is_taken_for_a_machine_or_the_other_way_round() {
        let magnitudes = [
            "ppm",
            "most_ms",
            "by_ms",
            "period_ms",
            "step_ms",
            "step_us",
            "sync_ms",
            "up_ms",
            "times",
            "ppb",
            "one_in",
            "level",
        ];
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..500 {
            for fault in crate::plan::generate(seed, &crate::plan::Limits::default()).faults {
                let Ok(Value::Object(fields)) = serde_json::to_value(&fault.kind) else {
                    panic!("{fault:?}")
                };
                for (name, _) in fields.iter().filter(|(_, value)| value.is_number() || value.is_array()) {
                    assert!(names(name) != magnitudes.contains(&name.as_str()), "{name} of {fault:?}");
                    seen.insert(name.clone());
                }
            }
        }
        assert!(seen.len() > 10, "{seen:?}");
    }
}
