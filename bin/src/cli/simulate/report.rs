//! What a simulation has found, in the parts that the text and the page share.

use super::story;
use crate::{config::values::format_duration, output::time};
use quorate_scenario::{Cluster, Findings, Gauge, Outcome, Search, Story, Times, seconds};
use std::collections::BTreeMap;

/// So many events of jobs are shown. JSON has them all.
const JOB_NOTES: usize = 20;

pub(super) const SERVICES: [&str; 6] = ["SERVICE", "WANTED", "BEFORE", "FEWEST", "AFTER", "WHOLE AGAIN"];
pub(super) const DEAD_ENTRIES: [&str; 4] = ["DEAD IN DISCOVERY", "MOST TASKS", "FIRST AT", "TOTAL TIME"];
pub(super) const PREEMPTED: [&str; 4] = ["PREEMPTED", "TASKS", "BY", "FIRST AT"];
pub(super) const WAITING: [&str; 3] = ["WAITING", "TASKS", "WHY"];
pub(super) const NOTES: [&str; 2] = ["AT", "WHAT HAPPENS"];
pub(super) const VERDICTS: [&str; 2] = ["EXPECTED", "VERDICT"];
pub(super) const FEWEST: [&str; 2] = ["SERVICE", "FEWEST IN ANY SEED"];

pub(super) struct Report<'a> {
    cluster: &'a Cluster,
    pub(super) search: &'a Search,
    /// `None` without `--seeds`.
    pub(super) findings: Option<Findings>,
    /// That of the shortest story if a search has found one, else that of the user's.
    pub(super) outcome: Outcome,
    pub(super) verdicts: Vec<Verdict>,
}

pub(super) struct Verdict {
    pub(super) expected: String,
    pub(super) miss: Option<String>,
}

/// A number with its noun.
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl<'a> Report<'a> {
    pub(super) fn new(
        cluster: &'a Cluster,
        search: &'a Search,
        findings: Option<Findings>,
        outcome: Outcome,
    ) -> Self {
        let mut verdicts = Vec::new();

        for (at, expectation) in search.expectations.iter().enumerate() {
            let mut miss = expectation.miss(&outcome);
            if let Some(findings) = &findings
                && let Some((_, first)) = &findings.first_misses[at]
            {
                miss = Some(format!(
                    "{} ({} of {} seeds miss)",
                    miss.as_ref().unwrap_or(first),
                    findings.misses[at],
                    search.seeds
                ));
            }
            verdicts.push(Verdict { expected: expectation.text.clone(), miss });
        }
        Self { cluster, search, findings, outcome, verdicts }
    }

    pub(super) fn shortest(&self) -> Option<&Story> {
        self.findings.as_ref()?.shortest.as_ref()
    }

    /// What was simulated, and which story is shown.
    pub(super) fn summary(&self) -> String {
        let machines =
            counted(self.cluster.machines().iter().filter(|machine| !machine.is_spare).count(), "machine");
        let jobs =
            counted(self.cluster.state().jobs().filter(|(_, job)| !job.state().is_terminal()).count(), "job");
        let seeds = counted(self.search.seeds as usize, "seed");

        match (&self.findings, self.shortest()) {
            (None, _) => format!("{jobs} on {machines}."),
            (Some(_), None) => format!(
                "{jobs} on {machines}, {seeds}. None has missed. This is the story without their failures."
            ),
            (Some(_), Some(_)) => {
                format!("{jobs} on {machines}, {seeds}. This is the shortest story that was found to miss.")
            }
        }
    }

    pub(super) fn notes(&self) -> Vec<[String; 2]> {
        let mut rows = Vec::new();
        let mut of_jobs = 0;

        for note in &self.outcome.notes {
            of_jobs += usize::from(note.job.is_some());
            match &note.job {
                None => rows.push([seconds(note.at), note.text.clone()]),
                Some(job) if of_jobs <= JOB_NOTES => {
                    rows.push([seconds(note.at), format!("{job}: {}", note.text)]);
                }
                Some(_) if of_jobs == JOB_NOTES + 1 => {
                    rows.push(["...".to_owned(), "-o json has the further events of jobs".to_owned()]);
                }
                Some(_) => {}
            }
        }

        let end = match (self.outcome.is_at_rest, self.outcome.drain_deadline.map(seconds)) {
            (false, _) => "the cluster is still changing; --duration plays longer".to_owned(),
            (true, Some(at)) => {
                format!("at rest until a drain's deadline stops tasks at {at}; --duration plays longer")
            }
            (true, None) => "the cluster is at rest".to_owned(),
        };
        rows.push([seconds(self.outcome.length), end]);
        rows
    }

    pub(super) fn services(&self) -> Vec<[String; 6]> {
        let row = |gauge: &Gauge| {
            [
                gauge.name.clone(),
                gauge.last().wanted.to_string(),
                if gauge.is_new { "-".to_owned() } else { gauge.points[0].healthy.to_string() },
                gauge.fewest().to_string(),
                gauge.last().healthy.to_string(),
                match gauge.whole_after() {
                    None => "no".to_owned(),
                    Some(time) if time.is_zero() => "stays whole".to_owned(),
                    Some(time) => format!("in {}", seconds(time)),
                },
            ]
        };
        self.outcome.gauges.iter().map(row).collect()
    }

    pub(super) fn dead_entries(&self) -> Vec<[String; 4]> {
        let row = |gauge: &Gauge| {
            let first = gauge.dead_entries.first()?.from;
            let most = gauge.dead_entries.iter().map(|period| period.tasks).max()?;
            Some([gauge.name.clone(), most.to_string(), seconds(first), seconds(gauge.dead_listed())])
        };
        self.outcome.gauges.iter().filter_map(row).collect()
    }

    pub(super) fn preempted(&self) -> Vec<[String; 4]> {
        let mut pairs = BTreeMap::new();
        for victim in &self.outcome.preempted {
            pairs.entry((&victim.job, &victim.by)).or_insert((0, victim.at)).0 += 1;
        }

        pairs
            .into_iter()
            .map(|((job, by), (tasks, first))| [job.clone(), tasks.to_string(), by.clone(), seconds(first)])
            .collect()
    }

    pub(super) fn waiting(&self) -> Vec<[String; 3]> {
        self.outcome
            .waiting
            .iter()
            .map(|it| [it.job.clone(), it.tasks.len().to_string(), it.reason.clone()])
            .collect()
    }

    pub(super) fn fewest_in_search(&self) -> Vec<[String; 2]> {
        let all = self.findings.iter().flat_map(|findings| &findings.fewest);
        all.map(|(name, fewest)| [name.clone(), fewest.to_string()]).collect()
    }

    pub(super) fn verdict_rows(&self) -> Vec<[String; 2]> {
        let word =
            |miss: Option<&String>| miss.map_or_else(|| "met".to_owned(), |miss| format!("MISSED: {miss}"));
        self.verdicts.iter().map(|verdict| [verdict.expected.clone(), word(verdict.miss.as_ref())]).collect()
    }

    pub(super) fn assumptions(&self) -> Vec<String> {
        let setup = self.cluster.setup();
        let jobs = story::job_ids(self.cluster, &self.search.story.events);
        let mut all = vec![format!(
            "A task {}. Those that run at the beginning have started long ago.",
            described(setup.times)
        )];

        all.extend(
            setup
                .job_times
                .iter()
                .filter(|(job, _)| jobs.contains(job.as_str()))
                .map(|(job, times)| format!("A task of {job} {}.", described(*times))),
        );
        all.push(match setup.times.run {
            None => "A batch task without a stated time outlasts the story, unless another job waits for it."
                .to_owned(),
            Some(_) => "Batch tasks have just begun when the story does.".to_owned(),
        });
        all.extend(
            self.cluster
                .failing_services()
                .map(|job| format!("The tasks of {job} fail in the cluster, and go on failing.")),
        );
        let mut unready = BTreeMap::<_, usize>::new();
        self.cluster.unready_tasks().for_each(|task| *unready.entry(&task.job).or_default() += 1);
        all.extend(unready.into_iter().map(|(job, tasks)| {
            format!(
                "In the cluster, {job} has {}. Only a restart makes such a task ready.",
                counted(tasks, "unready task")
            )
        }));

        let level = self.cluster.state().feature_level();
        if let Some(real) = setup.origin_level.filter(|real| *real < level) {
            all.push(format!(
                "The cluster is at feature level {real}, but is simulated as if it were upgraded to level {level}."
            ));
        }
        if self.cluster.state().volumes().next().is_some() {
            all.push("A lost machine keeps its disk, so its volumes are intact when it is back.".to_owned());
        }
        if self.outcome.gauges.iter().any(|gauge| gauge.name == "@segments") {
            all.push(format!("A query node loads one segment in {}.", format_duration(setup.load)));
            all.push(
                "Every segment's file can be read. Writers and query nodes stay on their machines."
                    .to_owned(),
            );
        }
        if self.cluster.state().jobs().any(|(_, job)| job.options().schedule.is_some()) {
            all.push(format!("For schedules, the story begins at {}.", time::utc(self.cluster.wall_ms())));
        }

        let [heartbeat, ttl, grace] =
            [setup.heartbeat, setup.lease.ttl, setup.lease.grace].map(format_duration);
        all.push(format!(
            "Executors send a heartbeat every {heartbeat}, and have a lease of {ttl} and a grace of {grace}."
        ));
        all.push(
            "The masters outlive the machines. Messages take no time, and images and secrets are there."
                .to_owned(),
        );
        all
    }
}

fn described(times: Times) -> String {
    let ready = (!times.ready.is_zero())
        .then(|| format!(", is ready {} later in a service", format_duration(times.ready)));
    let run = times.run.map(|run| format!(", works for {} in a batch job", format_duration(run)));

    let mut more = String::from_iter(ready.into_iter().chain(run));
    more.extend((!more.is_empty()).then_some(','));
    format!("starts in {}{more} and stops in {}", format_duration(times.start), format_duration(times.stop))
}
