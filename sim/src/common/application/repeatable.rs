//! Finds nondeterminism in an application: whoever runs it on the same state and input must get the same result.

use crate::common::panics::{silently, take_panic};
use core::hash::{Hash, Hasher};
use quorate_core::host::{Context, Fault, Hosted, Input, LEASE, Output, TIMER};
use siphasher::sip::SipHasher13;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

/// How often each master runs each input. Two items of a `HashMap` keep their order in every second run.
const REPEATS: usize = 4;

/// What can be wrong with an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// An assertion of the workload has failed.
    Broken,
    /// Two runs on the same state and input have different results.
    Differs,
    /// It has panicked, or an event has exceeded a limit.
    Fails,
}

type RunResult = Result<Output, Fault>;

/// The first result for each state and input, and the version of the code that gave it.
#[derive(Debug, Default)]
pub(crate) struct Memory(Mutex<BTreeMap<u64, (u32, RunResult)>>);

/// The first finding of a run that was not yet reported.
pub(super) type Findings = Arc<Mutex<Option<(Finding, String)>>>;

pub(super) fn note(findings: &Findings, finding: Finding, message: String) {
    findings.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert((finding, message));
}

/// An input in words.
pub(super) fn describe(input: Input<'_>) -> String {
    match input {
        Input::Command(json) => format!("the command {json}"),
        Input::Query(json) => format!("the query {json}"),
        Input::Due(key) if let Some(json) = key.strip_prefix(TIMER) => format!("the timer {json}"),
        Input::Due(key) if let Some(name) = key.strip_prefix(LEASE) => {
            format!("the expiry of the lease {name}")
        }
        Input::Due(_) => "the event about a restore".to_owned(),
        Input::Upgraded(0) => "the start of the application".to_owned(),
        Input::Upgraded(from) => format!("the upgrade from version {from}"),
        other => unreachable!("the simulator does not know the input {other:?}"),
    }
}

/// The same application, with every run checked. After a finding, all masters get the same harmless result, so that the
/// run ends with that finding and not with its consequences.
pub(super) fn checked(application: Hosted, memory: Arc<Memory>, findings: Findings) -> Hosted {
    Hosted::new(application.name(), application.version(), move |context, input| {
        let run = || silently(|| application.run(context, input));

        let mut result = run();
        if let Err(Fault::Panic(message)) = &result {
            let text = take_panic().unwrap_or_else(|| message.clone());
            note(&findings, Finding::Fails, format!("for {}, the application {text}", describe(input)));
            return Ok(Output::default());
        }
        if context.is_trial {
            return result;
        }

        let first = {
            let mut known = memory.0.lock().unwrap_or_else(PoisonError::into_inner);
            let entry = known.entry(digest(context, input));
            entry.or_insert_with(|| (application.version(), result.clone())).clone()
        };
        for _ in 1..REPEATS {
            if result == first.1 {
                result = run();
            }
        }

        let entry = || format!("entry {}, {}", context.index, describe(input));
        if result != first.1 {
            let cause = cause(first.0, application.version(), context.version);
            note(
                &findings,
                Finding::Differs,
                format!("{}: {}; {cause}", entry(), difference(&first.1, &result)),
            );
        } else if let Err(fault) = &result {
            note(
                &findings,
                Finding::Fails,
                format!("{} cannot be applied by {application:?}: {fault:?}", entry()),
            );
        }
        Ok(first.1.unwrap_or_default())
    })
}

fn digest(context: Context<'_>, input: Input<'_>) -> u64 {
    let Context { records, index, now_ms, wall_ms, version, user, .. } = context;
    let mut hasher = SipHasher13::new();
    (records.digest(), index, now_ms, wall_ms, version, user, input).hash(&mut hasher);
    hasher.finish()
}

fn cause(first: u32, second: u32, cluster: u32) -> String {
    if first == second {
        return "look for a clock, a random number, a static variable, or the order of a HashMap".to_owned();
    }
    format!(
        "these are versions {first} and {second} of the code, which must agree while the cluster is at version \
         {cluster}; check `first_version` and `state.version()`"
    )
}

/// The first part in which two results differ.
fn difference(one: &RunResult, two: &RunResult) -> String {
    let (Ok(one), Ok(two)) = (one, two) else {
        let shown =
            |it: &RunResult| it.as_ref().map_or_else(|fault| format!("{fault:?}"), |it| it.json.clone());
        return format!("one run gives {}, and another {}", shown(one), shown(two));
    };

    let record = |output: &Output, path| match output.records.get(path) {
        Some(Some(json)) => format!("writes {json}"),
        Some(None) => "deletes it".to_owned(),
        None => "leaves it alone".to_owned(),
    };
    let mut paths = one.records.keys().chain(two.records.keys());
    if let Some(path) = paths.find(|path| one.records.get(*path) != two.records.get(*path)) {
        return format!(
            "for the record {path}, one run {}, and another {}",
            record(one, path),
            record(two, path)
        );
    }
    if one.timers != two.timers {
        return format!("one run sets the timers {:?}, and another {:?}", one.timers, two.timers);
    }
    format!("one run replies {}, and another {}", one.json, two.json)
}
