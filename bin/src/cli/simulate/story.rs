//! Reads a story from its file and the flags, and writes one.

use super::{
    arguments::SimulateArgs,
    batch::Subjects,
    files,
    fleet::Timed,
    phrases::{self, listed, parse_span, parse_time},
    wrong,
};
use crate::{
    cli::job::variables::Values,
    config::{
        reader::{Field, Keys},
        values::format_duration,
    },
    failure::Failure,
    output::{self, harmless},
};
use quorate_proto::{message, v2::JobType};
use quorate_scenario::{Action, Cluster, Event, Expectation, Machine, Search, Story};
use serde_json::{Map, Value, json};
use std::{collections::BTreeSet, path::Path, time::Duration};

/// The keys of the events. Those that have flags have `-` for `_` there.
const ACTIONS: [(&str, Action); 12] = [
    ("lose", Action::Lose),
    ("cut", Action::Cut),
    ("isolate", Action::Isolate),
    ("drain", Action::Drain),
    ("add", Action::Add),
    ("masters_away", Action::MastersAway),
    ("apply", Action::Apply),
    ("apply_failing", Action::ApplyFailing),
    ("run", Action::Run),
    ("crash_executor", Action::CrashExecutor),
    ("restart_executor", Action::RestartExecutor),
    ("unready", Action::Unready),
];

const fn is_about_executors(action: Action) -> bool {
    matches!(action, Action::CrashExecutor | Action::RestartExecutor)
}

const fn is_about_machines(action: Action) -> bool {
    is_about_executors(action)
        || matches!(action, Action::Lose | Action::Cut | Action::Isolate | Action::Drain | Action::Add)
}

fn key_of(action: Action) -> &'static str {
    ACTIONS.iter().find(|(_, known)| *known == action).expect("each action has a key").0
}

/// A story while it is read. Each part has the place where it is stated, for the checks that need the whole.
#[derive(Default)]
struct Draft {
    events: Vec<Event>,
    expectations: Vec<(Expectation, String)>,
    search: Search,
}

/// Reads what is to happen to a cluster, and what is expected of it.
pub(super) fn read(
    args: &SimulateArgs,
    cluster: &Cluster,
    values: &Values,
    timed: &[Timed],
) -> Result<Search, Failure> {
    let mut draft = match &args.story {
        Some(path) => {
            files::table(path, |keys| Draft::of_file(keys, path, cluster, values, args.seeds.is_some()))?
        }
        None => Draft::default(),
    };
    draft.add_flags(args, cluster, values).map_err(Failure::usage)?;
    values.require_declared()?;
    draft.check_events(cluster).map_err(wrong)?;
    draft.check_names(cluster, timed).map_err(wrong)?;

    let mut search = draft.search;
    search.story.events = draft.events;
    search.expectations = draft.expectations.into_iter().map(|(expectation, _)| expectation).collect();
    search.story.awaited.clone_from(&search.expectations);
    search.seeds = args.seeds.unwrap_or(0);

    if search.seeds > 0 && search.budget.is_empty() {
        return Err(
            Failure::usage("--seeds has no failures to try").with_next("add --budget 'lose 2 machines'")
        );
    }
    if search.expectations.is_empty() && (search.seeds > 0 || args.junit.is_some()) {
        return Err(
            Failure::usage("--seeds and --junit need an expectation").with_next("add --expect '* keeps 1'")
        );
    }
    Ok(search)
}

impl Draft {
    fn of_file(keys: &Keys<'_>, path: &Path, cluster: &Cluster, values: &Values, has_seeds: bool) -> Self {
        let mut search = Search::default();
        search.story.duration = keys.get("duration").parsed(|text| parse_time(text).map(Some));
        search.budget =
            keys.get("budget").list(|item| item.parsed(|text| phrases::allowance(text, cluster.machines())));
        if !has_seeds {
            keys.refuse(&["budget"], "it is tried only in a search: add --seeds 1000");
        }

        let events = keys
            .get("events")
            .list(|item| item.table(|keys| event_of_file(item, keys, path, cluster, values)));
        let expectations = keys.get("expect").list(|item| {
            if item.is_blank() {
                item.fail("it is empty: write something like `web keeps 2`");
            }
            (item.parsed(phrases::expectation), files::place(path, item))
        });
        Self { events: events.into_iter().flatten().collect(), expectations, search }
    }

    fn add_flags(&mut self, args: &SimulateArgs, cluster: &Cluster, values: &Values) -> Result<(), String> {
        for (action, texts) in args.events() {
            let flag = format!("--{}", key_of(action).replace('_', "-"));

            for text in texts {
                let mut event =
                    event(action, text, None, cluster, values).map_err(|why| format!("{flag}: {why}"))?;
                event.place.clone_from(&flag);
                self.events.push(event);
            }
        }

        for text in &args.expect {
            let expectation = phrases::expectation(text).map_err(|why| format!("--expect: {why}"))?;
            self.expectations.push((expectation, "--expect".to_owned()));
        }
        for text in &args.budget {
            self.search.budget.push(
                phrases::allowance(text, cluster.machines()).map_err(|why| format!("--budget: {why}"))?,
            );
        }
        self.search.story.duration = args.duration.or(self.search.story.duration);
        Ok(())
    }

    /// Refuses an event that could have no effect.
    fn check_events(&self, cluster: &Cluster) -> Result<(), String> {
        for event in &self.events {
            if let Some(duration) = self.search.story.duration.filter(|duration| event.at > *duration) {
                let at = format_duration(event.at);
                return Err(format!(
                    "{}: at is {at}: the story ends at {}",
                    event.place,
                    format_duration(duration)
                ));
            }

            let additions =
                self.events.iter().filter(|other| other.action == Action::Add && other.at <= event.at);
            let stays_off = |at: &usize| {
                cluster.machines()[*at].is_spare && !additions.clone().any(|it| it.machines.contains(at))
            };
            if is_about_machines(event.action)
                && !matches!(event.action, Action::Drain | Action::Add)
                && event.machines.iter().all(stays_off)
            {
                return Err(format!("{}: {} is off: add it first", event.place, event.subject));
            }

            let losses =
                self.events.iter().filter(|other| other.action == Action::Lose && other.at < event.at);
            let is_off = |at: &usize| {
                cluster.machines()[*at].is_spare || losses.clone().any(|loss| loss.machines.contains(at))
            };
            if event.action == Action::Add && !event.machines.iter().any(is_off) {
                return Err(format!(
                    "{}: {} runs already: only spare machines are added, and those lost at an earlier time",
                    event.place, event.subject
                ));
            }
        }
        Ok(())
    }

    /// Refuses the name of a job that does not exist: an expectation of it would always be met.
    fn check_names(&self, cluster: &Cluster, timed: &[Timed]) -> Result<(), String> {
        let applied = self.events.iter().flat_map(|event| event.jobs.iter());
        let jobs = job_ids(cluster, &self.events);

        let beginning = cluster.play(&message!(Story { duration: Some(Duration::ZERO) }), |_| ())?;
        let services =
            applied.filter(|job| job.definition.r#type() != JobType::Batch).map(|job| job.id.as_str());
        let gauges =
            BTreeSet::from_iter(beginning.gauges.iter().map(|gauge| gauge.name.as_str()).chain(services));

        for Event { subject, place, .. } in self.events.iter().filter(|it| it.action == Action::Unready) {
            if !gauges.intersection(&jobs).any(|id| id == subject) {
                let names = listed(gauges.intersection(&jobs).copied());
                return Err(format!(
                    "{place}: unready is `{subject}`: it must be a service; the services are {names}"
                ));
            }
        }

        for (id, place) in timed {
            let setup = cluster.setup();
            if gauges.contains(id.as_str())
                && setup.job_times.get(id).is_some_and(|times| times.run != setup.times.run)
            {
                return Err(format!("{place}: {id} is a service: only a batch job has a time to run"));
            }
            // One fleet serves stories with different jobs, so this is no error.
            if !jobs.contains(id.as_str()) {
                output::note(&harmless(&format!(
                    "warning: {place}: there is no job {id}, so its times are not used"
                )));
            }
        }

        for (expectation, place) in &self.expectations {
            if expectation.time_to_finish().is_some() {
                let subjects = Subjects::new(cluster, &beginning, &self.events);
                subjects.check(expectation).map_err(|why| format!("{place}: {why}"))?;
                continue;
            }

            let (known, kind) = if expectation.needs_gauge() { (&gauges, "service") } else { (&jobs, "job") };

            if !expectation.subject.as_deref().map_or(!known.is_empty(), |name| known.contains(name)) {
                let names = listed(known.iter().copied());
                return Err(format!(
                    "{place}: `{}` is about no {kind}; the {kind}s are {names}",
                    expectation.text
                ));
            }
        }
        Ok(())
    }
}

/// The jobs of a cluster, and those that its setup or events apply.
pub(super) fn job_ids<'a>(cluster: &'a Cluster, events: &'a [Event]) -> BTreeSet<&'a str> {
    let applied = events.iter().flat_map(|event| event.jobs.iter());
    let applied = applied.chain(&cluster.setup().jobs).map(|job| job.id.as_str());
    cluster.state().jobs().map(|(id, _)| id.as_str()).chain(applied).collect()
}

fn event_of_file(
    item: &Field<'_>,
    keys: &Keys<'_>,
    path: &Path,
    cluster: &Cluster,
    values: &Values,
) -> Event {
    let at = keys.get("at").parsed(parse_time);
    let lasts = keys.get("for").parsed(|text| parse_span(text).map(Some));
    let deadline = keys.get("deadline").parsed(|text| parse_span(text).map(Some));

    let fields = ACTIONS.map(|(key, action)| (action, keys.get(key)));
    let [(action, field)] =
        Vec::from_iter(fields.iter().filter(|(_, field)| field.is_text() || field.is_set()))[..]
    else {
        item.fail(&format!("it must have exactly one of {}", ACTIONS.map(|(key, _)| key).join(", ")));
        return Event::default();
    };
    if !matches!(
        action,
        Action::Lose
            | Action::Cut
            | Action::Isolate
            | Action::Drain
            | Action::CrashExecutor
            | Action::Unready
    ) {
        keys.refuse(&["for"], "only lose, cut, isolate, drain, crash_executor and unready have it");
    }
    if *action != Action::Drain {
        keys.refuse(&["deadline"], "only drain has it");
    }

    let made = |text: &str| event(*action, text, Some(path), cluster, values);
    let mut event = if field.is_list() && is_about_machines(*action) {
        made(&field.list(Field::text).join(",")).inspect_err(|why| field.fail(why)).unwrap_or_default()
    } else {
        field.parsed(made)
    };

    event.at = at;
    event.lasts = event.lasts.or(lasts);
    event.deadline = deadline;
    event.place = files::place(path, field);
    event
}

/// An event at the beginning. A path is relative to the file `beside`, if there is one.
fn event(
    action: Action,
    text: &str,
    beside: Option<&Path>,
    cluster: &Cluster,
    values: &Values,
) -> Result<Event, String> {
    let mut event = message!(Event { action: action, subject: text.to_owned() });

    match action {
        _ if is_about_executors(action) => event.machines = executors(text, cluster.machines())?,
        _ if is_about_machines(action) => event.machines = phrases::select(text, cluster.machines())?,
        Action::MastersAway => event.lasts = Some(parse_span(text)?),
        Action::Apply | Action::ApplyFailing => {
            let path = beside.map_or_else(|| text.into(), |story| story.with_file_name(text));
            event.subject = path.display().to_string();

            let jobs =
                files::job_files(&[path], beside.as_slice()).and_then(|found| files::jobs(&found, values));
            event.jobs = jobs.map_err(|failure| failure.message.replace("\nerror: ", "; "))?.into();
        }
        Action::Run | Action::Unready => {}
        other => unreachable!("{other:?} has no key"),
    }
    Ok(event)
}

/// Those of the machines that a text means that have an executor.
fn executors(text: &str, machines: &[Machine]) -> Result<Vec<usize>, String> {
    let mut chosen = phrases::select(text, machines)?;
    chosen.retain(|at| machines[*at].slots > 0);

    if chosen.is_empty() {
        let names = machines.iter().filter(|machine| machine.slots > 0).map(|machine| machine.name.as_str());
        return Err(format!("`{text}` has no executor: the machines that have one are {}", listed(names)));
    }
    Ok(chosen)
}

/// The keys and values of an event in the file `path`.
fn fields(event: &Event, path: &Path) -> Vec<(&'static str, String)> {
    let mut lasts = event.lasts.map(format_duration);
    let subject = match event.action {
        Action::MastersAway => lasts.take().expect("the masters come back"),
        Action::Apply | Action::ApplyFailing => {
            files::relative(Path::new(&event.subject), path).display().to_string()
        }
        _ => event.subject.clone(),
    };

    let mut fields = vec![("at", format_duration(event.at)), (key_of(event.action), subject)];
    fields.extend(lasts.map(|lasts| ("for", lasts)));
    fields.extend(event.deadline.map(|deadline| ("deadline", format_duration(deadline))));
    fields
}

/// A story as the JSON of a file at `path`.
pub(super) fn as_json(story: &Story, expectations: &[Expectation], path: &Path) -> Value {
    let event = |event| {
        Map::from_iter(fields(event, path).into_iter().map(|(key, value)| (key.to_owned(), value.into())))
    };

    json!({
        "duration": story.duration.map(format_duration),
        "events": Value::from_iter(story.events.iter().map(event)),
        "expect": Value::from_iter(expectations.iter().map(|expectation| expectation.text.as_str())),
    })
}

/// The text of a file at `path`: TOML, unless its name asks for JSON or YAML.
pub(super) fn written(story: &Story, expectations: &[Expectation], path: &Path) -> String {
    let sign = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("json") => return format!("{:#}\n", as_json(story, expectations, path)),
        Some("yaml" | "yml") => ":",
        _ => " =",
    };

    // Both have JSON's strings and lists.
    let pair = |(key, value): (&str, String)| format!("{key}{sign} {}", Value::from(value));
    let expected = Value::from_iter(expectations.iter().map(|expectation| expectation.text.as_str()));

    let mut lines = vec![format!("expect{sign} {expected}")];
    lines.extend(story.duration.map(|duration| pair(("duration", format_duration(duration)))));
    lines.push(format!("events{sign} ["));
    for event in &story.events {
        lines.push(format!(
            "  {{ {} }},",
            Vec::from_iter(fields(event, path).into_iter().map(pair)).join(", ")
        ));
    }
    // YAML wants the bracket indented.
    lines.join("\n") + if sign == ":" { "\n ]\n" } else { "\n]\n" }
}
