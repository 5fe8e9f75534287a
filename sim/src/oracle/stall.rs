//! The reasons why a cluster has not recovered in time, at either level.

use std::collections::BTreeSet;

/// Stands between two reasons. A semicolon can also occur within one.
const SEPARATOR: &str = "; also, ";

/// What is still unfinished when the recovery phase runs out of time.
pub(crate) struct Stall {
    /// Whether the cluster has ever committed an entry.
    pub(crate) has_begun: bool,
    /// A description of each job that has not ended.
    pub(crate) jobs: Vec<String>,
    /// The positions of the replicas, if they differ.
    pub(crate) replicas: Option<String>,
    pub(crate) has_busy_clients: bool,
    /// What executors, members and workloads still wait for.
    pub(crate) others: Vec<String>,
}

impl Stall {
    /// Lists only what is unfinished, beginning with what is most likely to cause the rest.
    pub(crate) fn message(self, waited_ms: u64) -> String {
        let mut reasons = Vec::from_iter((!self.has_begun).then(|| "no entry is committed".to_owned()));
        reasons.extend(self.replicas.map(|positions| format!("the replicas differ: {positions}")));
        reasons.extend(self.jobs);
        reasons.extend(self.others);
        reasons.extend(self.has_busy_clients.then(|| "clients wait for responses".to_owned()));

        format!("{waited_ms} ms after the faults: {}", reasons.join(SEPARATOR))
    }
}

/// The kinds of reasons in a stall's message, without the names and numbers that change when a plan shrinks.
pub(crate) fn causes(message: &str) -> BTreeSet<Vec<&str>> {
    let reasons = message.split_once(": ").map_or(message, |(_, reasons)| reasons).split(SEPARATOR);

    reasons
        .map(|reason| {
            let words = reason.split(' ').filter(|word| word.chars().all(char::is_alphabetic));
            words.take(if reason.starts_with("job ") { 1 } else { 2 }).collect()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(jobs: &[&str], other: &str) -> String {
        let jobs = jobs.iter().map(|job| format!("job {job} is Running [slots 1; 0: {job}]")).collect();
        let others = Vec::from_iter((!other.is_empty()).then(|| other.to_owned()));
        Stall { has_begun: true, jobs, replicas: None, has_busy_clients: false, others }.message(9)
    }

    #[test]
    fn a_message_has_only_what_is_unfinished() {
        assert_eq!(message(&[], "a route is stale"), "9 ms after the faults: a route is stale");
    }

    #[test]
    fn causes_ignore_names_and_numbers() {
        assert_eq!(
            causes(&message(&["web", "api"], "3 keys are left")),
            causes(&message(&["db"], "1 keys are left"))
        );
        assert_ne!(causes(&message(&["web"], "")), causes(&message(&[], "3 keys are left")));
    }
}
