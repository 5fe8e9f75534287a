//! What an executor offers besides slots. It says so in labels, which a cluster keeps at every feature level: so an executor that
//! registered before an upgrade of the masters need not register again.

use crate::limits::AMOUNT;
use quorate_proto::v1 as pb;

/// The prefix of all labels that describe an offer.
pub const PREFIX: &str = "quorate/";
/// An executor with this label knows the options of applied jobs. Others would ignore them, and get no such tasks.
pub const OPTIONS: &str = "quorate/options";
/// The label that says why an executor does not enforce processors and memory; absent if it does.
pub const UNENFORCED: &str = "quorate/unenforced";
/// The label that names the bucket in which an executor keeps resources.
pub const STORE: &str = "quorate/store";
/// The label with the range of user ids that an executor gives its tasks; absent if they run as the executor's own user.
pub const TASK_USERS: &str = "quorate/task-users";
/// An executor with this label waits for a job's `stop_delay`. Others would ignore it, and get no such tasks. The label also
/// shows that the executor reads the extension of a specification.
pub const DELAYS_STOPS: &str = "quorate/delays-stops";
/// The label that names the engine with which an executor runs containers. Without it, it gets no job with an image.
pub const CONTAINERS: &str = "quorate/containers";
/// Lists the resources that an executor's engine does not enforce; absent if it enforces all.
pub const CONTAINERS_UNENFORCED: &str = "quorate/containers-unenforced";
/// With a project's name after it, a label of an executor that gets only the jobs of the projects that it names so. Masters that
/// would ignore the label refuse it, for the `=` in its name.
pub const PROJECT: &str = "quorate/project=";
/// The message with which an executor reports an attempt that was stopped before any process of it ran.
pub(crate) const NEVER_STARTED: &str = "stopped before it was started";
/// The message with which an executor reports an attempt that it has killed because its guard had died.
pub const GUARD_KILLED: &str = "its guard was killed";
const AMOUNT_OF: &str = "quorate/has/";

/// Thousandths of a processor.
pub const CPU: &str = "cpu";
/// Bytes.
pub const MEMORY: &str = "memory";
/// In quotas and explanations, slots are a resource like the others.
pub const SLOTS: &str = "slots";

/// What an executor's labels say that it offers, besides amounts of resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offer {
    /// It waits for a job's `stop_delay`.
    pub(crate) delays_stops: bool,
    pub(crate) runs_containers: bool,
    /// The only projects whose jobs it takes; empty if it takes all jobs.
    pub(crate) projects: Vec<String>,
    /// Why it does not enforce processors and memory, if it does not.
    pub(crate) unenforced: Option<String>,
}

impl Offer {
    /// The offer of an executor; `None` if it does not know the options of applied jobs.
    pub(crate) fn of(executor: &pb::Executor) -> Option<Self> {
        executor.label(OPTIONS)?;
        Some(Self {
            delays_stops: executor.label(DELAYS_STOPS).is_some(),
            runs_containers: executor.label(CONTAINERS).is_some(),
            projects: projects(&executor.labels).map(str::to_owned).collect(),
            unenforced: executor.label(UNENFORCED).map(str::to_owned),
        })
    }
}

/// The bucket in which an executor keeps resources, if it has one.
pub(crate) fn store(executor: &pb::Executor) -> Option<&str> {
    executor.label(STORE).filter(|store| !store.is_empty())
}

/// The labels of an executor that knows options, and has these resources.
#[must_use]
pub fn labels(amounts: &[pb::Amount]) -> Vec<pb::Pair> {
    let each = amounts
        .iter()
        .map(|it| pb::Pair { name: format!("{AMOUNT_OF}{}", it.name), value: it.amount.to_string() });
    each.chain([pb::Pair { name: OPTIONS.to_owned(), value: "1".to_owned() }]).collect()
}

/// The resources in an executor's labels.
pub fn amounts(executor: &pb::Executor) -> impl Iterator<Item = (&str, u64)> {
    let all = executor
        .labels
        .iter()
        .filter_map(|it| Some((it.name.strip_prefix(AMOUNT_OF)?, it.value.parse().ok()?)));
    all.filter(|(name, amount)| *name != SLOTS && (1..=AMOUNT).contains(amount))
}

/// The label that dedicates an executor to a project.
#[must_use]
pub fn dedication(project: &str) -> pb::Pair {
    pb::Pair { name: format!("{PROJECT}{project}"), value: String::new() }
}

/// The projects to which these labels dedicate an executor; none if it takes all jobs.
pub fn projects(labels: &[pb::Pair]) -> impl Iterator<Item = &str> {
    labels.iter().filter_map(|label| label.name.strip_prefix(PROJECT))
}

/// Whether these labels dedicate an executor to projects. No other label has a `=` in its name.
#[must_use]
pub const fn is_dedicated(mut labels: &[pb::Pair]) -> bool {
    while let [label, others @ ..] = labels {
        if let Some((_, [b'=', ..])) = label.name.as_bytes().split_at_checked(PROJECT.len() - 1) {
            return true;
        }
        labels = others;
    }
    false
}

/// Formats an amount of a resource as people write it.
#[must_use]
pub fn shown(name: &str, amount: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "B")];
    match name {
        CPU => format!("{}.{:03}", amount / 1_000, amount % 1_000)
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned(),
        MEMORY
            if amount > 0
                && let Some((bits, unit)) =
                    units.iter().find(|(bits, _)| amount.trailing_zeros() >= *bits) =>
        {
            format!("{}{unit}", amount >> bits)
        }
        _ => amount.to_string(),
    }
}
