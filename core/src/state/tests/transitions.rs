//! Checks shared by the table tests of the state machines, and the check that no other code sets a state.

use core::fmt::Debug;
use std::{
    fs,
    path::{Path, PathBuf},
};

const PAGE: &str = "docs/internals/state-machines.md";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A label for the diagram, an event, the states in which it has an effect, the next state, and the effect.
pub(crate) type Row<'a, State, Event, Effect> = (&'a str, Event, &'a [State], State, Effect);

/// A state machine under test.
pub(crate) struct Machine<'a, State, Event, Effect> {
    /// The text of the file that defines it.
    pub(crate) source: &'a str,
    pub(crate) initial: State,
    pub(crate) states: &'a [State],
    pub(crate) transition: fn(State, Event) -> (State, Effect),
    pub(crate) is_possible: fn(State, &Event) -> bool,
    pub(crate) ignore: Effect,
    /// The effect that deletes the record, which the diagram shows as the final state.
    pub(crate) delete: Option<Effect>,
}

impl<State: Copy + Debug + PartialEq, Event: Clone + Debug, Effect: Debug + PartialEq>
    Machine<'_, State, Event, Effect>
{
    /// Tries each row's event in every state, and compares the diagram with the manual. Where no row
    /// applies, the event must be ignored or violate the precondition.
    pub(crate) fn check(&self, rows: &[Row<'_, State, Event, Effect>]) {
        let mut edges = Vec::new();

        for &state in self.states {
            for (label, event, from, next, effect) in rows {
                let name = format!("{event:?}");
                let has_row = rows
                    .iter()
                    .any(|(_, other, from, ..)| from.contains(&state) && format!("{other:?}") == name);

                if from.contains(&state) {
                    self.expect(state, event, *next, effect);
                    if self.delete.as_ref() == Some(effect) {
                        edges.push((format!("{state:?} --> [*]"), *label));
                    } else if *next != state {
                        edges.push((format!("{state:?} --> {next:?}"), *label));
                    }
                } else if !has_row && (self.is_possible)(state, event) {
                    self.expect(state, event, state, &self.ignore);
                }
            }
        }

        check_every_variant_is_tested(self.source, &format!("{rows:?} {:?}", self.ignore));
        check_diagram(&self.initial, &edges);
    }

    fn expect(&self, state: State, event: &Event, next: State, effect: &Effect) {
        let actual = (self.transition)(state, event.clone());
        assert_eq!((actual.0, &actual.1), (next, effect), "{event:?} in state {state:?}");
    }
}

/// Ensures that a new event or effect cannot be left out of the table, and thus out of the diagram.
fn check_every_variant_is_tested(source: &str, table: &str) {
    let is_separator = |letter: char| !letter.is_alphanumeric();
    let enums = source.split("\npub(crate) enum ").skip(1);
    let lines = enums.flat_map(|text| text.lines().skip(1).take_while(|line| *line != "}"));
    let words = lines.filter_map(|line| line.trim().split(is_separator).next());
    let variants = Vec::from_iter(words.filter(|word| word.starts_with(char::is_uppercase)));

    assert!(variants.contains(&"Ignore"), "the source is misread: {variants:?}");
    for variant in variants {
        assert!(table.split(is_separator).any(|word| word == variant), "the table has no row with {variant}");
    }
}

fn check_diagram(initial: &dyn Debug, edges: &[(String, &str)]) {
    let mut arrows: Vec<(&str, Vec<&str>)> = Vec::new();
    for (arrow, label) in edges {
        match arrows.iter_mut().find(|(known, _)| known == arrow) {
            Some((_, labels)) if labels.contains(label) => {}
            Some((_, labels)) => labels.push(label),
            None => arrows.push((arrow, vec![label])),
        }
    }

    let lines = arrows.iter().map(|(arrow, labels)| format!("    {arrow}: {}\n", labels.join(", ")));
    let diagram =
        format!("```mermaid\nstateDiagram-v2\n    [*] --> {initial:?}\n{}```", String::from_iter(lines));
    let page = fs::read_to_string(root().join(PAGE)).unwrap();
    assert!(page.contains(&diagram), "{PAGE} must contain this diagram:\n\n{diagram}\n");
}

/// The lines outside the state machines that may look as if they set a state, with their files.
const ALLOWED_WRITES: [(&str, &str); 9] = [
    // The effects of the executor's state machine.
    (
        "jobs/fleet/mod.rs",
        "txn.put(&id, message!(v2::ExecutorAbsence { executor: id.0, since_ms: since.0 }));",
    ),
    ("jobs/fleet/mod.rs", "txn.delete::<v2::ExecutorAbsence>(&id);"),
    ("jobs/fleet/mod.rs", "txn.put(&id, pb::Executor { removing: true, ..executor });"),
    ("jobs/fleet/mod.rs", "txn.delete::<pb::Executor>(&id);"),
    // Feature level 1 has no drains, so a downgrade converts a removal in progress to that level's format.
    ("jobs/tables/executors.rs", "removing,"),
    // These are not the records of a state machine.
    ("jobs/tables/executors.rs", "impl Record for v2::ExecutorAbsence {"),
    ("catalog/places/usage.rs", "state,"),
    ("jobs/controller/family.rs", "state: job.state,"),
    ("catalog/participants.rs", "txn.put(&id, pb::Participant { removing: true, ..participant });"),
];

fn sets_a_state(line: &str) -> bool {
    let writes = [
        "set_state(",
        ".state = ",
        "set_stage(",
        ".stage = ",
        ".removing = ",
        "removing: ",
        "v2::ExecutorAbsence",
        "delete::<pb::Executor>",
    ];

    // `state: JobState` declares a field or parameter. Anything else after the colon is a value.
    let has_value = line.match_indices("state: ").any(|(at, field)| {
        let is_whole_name = !line[..at].ends_with('_');
        let rest = line[at + field.len()..].split([',', ')', '|', ' ']).next().unwrap_or_default();
        is_whole_name && !rest.ends_with("State")
    });
    let is_shorthand =
        ["state,", "removing,"].iter().any(|field| line == *field || line.contains(&format!("{field} ..")));

    !line.starts_with("//") && (has_value || is_shorthand || writes.iter().any(|write| line.contains(write)))
}

#[test]
fn the_source_check_tells_writes_from_reads() {
    for line in [
        "task.set_state(next);",
        "job.state = 3;",
        "state: JobState::Failed.into(),",
        "pb::Task { state, ..old }",
    ] {
        assert!(sets_a_state(line), "{line}");
    }
    for line in ["fn is_held(state: TaskState) -> bool {", "if old.state == new.state {"] {
        assert!(!sets_a_state(line), "{line}");
    }
}

/// The records are protobuf messages with public fields, so the compiler cannot enforce this. Only a record's
/// own feature can write it, so two folders are enough to search.
#[test]
fn only_the_state_machines_set_states() {
    let base = root().join("core/src/state");
    let mut paths = vec![base.join("jobs"), base.join("catalog")];
    let mut allowed = Vec::from(ALLOWED_WRITES);

    while let Some(path) = paths.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path());
            paths.extend(entries.filter(|entry| !entry.ends_with("states")));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = fs::read_to_string(&path).unwrap();
            for line in source.lines().map(str::trim).filter(|line| sets_a_state(line)) {
                let Some(at) = allowed.iter().position(|(file, text)| path.ends_with(file) && *text == line)
                else {
                    panic!("{}: `{line}` sets a state; raise an event instead: see {PAGE}", path.display());
                };
                allowed.remove(at);
            }
        }
    }
    assert!(allowed.is_empty(), "these exceptions are obsolete: {allowed:?}");
}
