//! The options of a job: checked, and with every default written out. Each refusal begins with its field, by which the command line
//! finds the line of a file.

use super::{
    extension,
    field::{Checked, at_most, job_id, number, require},
    specification::{self, check_argv},
};
use crate::{
    calendar::{self, Calendar, RUN_SUFFIX},
    limits::{
        AMOUNT, AMOUNTS, FAMILY_BYTES, FRAME_PREFIX, HISTORY_TASKS, JOB_TASKS, KEY_BYTES, NAME_BYTES,
        OPEN_RUNS, OPTION_ITEMS, OPTION_MS, PATTERN_BYTES, PATTERNS, PRIORITIES, RUN_HISTORY, SECRETS,
        SPECIFICATION_BYTES,
    },
    offer::SLOTS,
    refuse::invalid,
    types::JobId,
};
use pb::{Comparison, JobType};
use quorate_proto::{v1 as pb, wire::Wire};
use regex_lite::{Regex, RegexBuilder};

/// The specification as the cluster keeps it for an applied job.
///
/// # Errors
/// The first field that is wrong, with its value and what would be right.
pub fn applied_specification(
    id: &str,
    given: Option<&pb::JobSpecification>,
) -> Result<pb::JobSpecification, pb::Refusal> {
    with_tail(id, given, 0)
}

/// Like [`applied_specification`], for one whose tail counts against the limits of its size too.
pub(super) fn with_tail(
    id: &str,
    given: Option<&pb::JobSpecification>,
    tail_bytes: usize,
) -> Checked<pb::JobSpecification> {
    job_id(id)?;
    let given = given.ok_or_else(specification::missing)?;
    let bytes = given.encoded_len() + tail_bytes;
    require(
        bytes <= SPECIFICATION_BYTES,
        &format!("specification has {bytes} bytes with its files: {SPECIFICATION_BYTES} is the limit"),
    )?;

    let job = specification::normalised(given)?;
    let mut options = given.options().clone();
    let extension = extension::take(&job, &mut options)?;
    fit_together(&job, &options, &extension)?;
    placement(options.placement.get_or_insert_default())?;
    inputs(&job, &options)?;
    ids("after", &options.after)?;
    require(!options.after.iter().any(|other| other == id), &format!("after makes a cycle: {id} -> {id}"))?;

    let tasks = steps(&mut options.steps)?.max(job.tasks);
    number("first_port", options.first_port, 1, (1 << 16) - tasks, 0)?;
    let has_port =
        options.first_port != 0 || extension.main_port().is_some() || !extension.health_port.is_empty();
    options.health.iter_mut().try_for_each(|check| health("health", check, has_port))?;
    if job.r#type() == JobType::Service {
        update(options.update.get_or_insert_default())?;
    }
    options.schedule.iter_mut().try_for_each(|it| schedule(it, tasks))?;

    // Each run and each step is a job with a copy of the specification.
    let runs = options.schedule.as_ref().map_or(1, |it| it.history as usize + OPEN_RUNS);
    let copies = runs * (1 + options.steps.len());
    require(
        bytes * copies <= FAMILY_BYTES,
        &format!(
            "specification has {bytes} bytes in each of {copies} runs and steps: {FAMILY_BYTES} in all is the limit"
        ),
    )?;

    // Runs and steps append to the job's id, and the result must still be an id.
    let step = options.steps.iter().map(|step| 1 + step.name.len()).max().unwrap_or(0);
    let most = JobId::LENGTH_MAX.saturating_sub(step + options.schedule.as_ref().map_or(0, |_| RUN_SUFFIX));
    require(
        id.len() <= most,
        &format!("id is {id:?}: the names of its runs and steps leave it {most} characters"),
    )?;

    options.set_extension(&extension);
    Ok(pb::JobSpecification { options: Some(Box::new(options)), ..job })
}

/// Checks that the options suit the job's type, and each other.
fn fit_together(
    job: &pb::JobSpecification,
    options: &pb::JobOptions,
    extension: &pb::JobExtension,
) -> Checked<()> {
    let is_batch = job.r#type() == JobType::Batch;
    let has_steps = !options.steps.is_empty();
    for (field, is_set) in
        [("schedule", options.schedule.is_some()), ("steps", has_steps), ("engine", options.engine.is_some())]
    {
        require(
            is_batch || !is_set,
            &format!("{field} is set for a service: only a batch job can have that"),
        )?;
    }
    require(
        !is_batch || options.update.is_none(),
        "update is set for a batch job: only a service can have that",
    )?;

    let other = match &options.engine {
        Some(engine) => {
            name("type", &engine.r#type)?;
            require(!has_steps, "steps is set for a registered type: its JobMaster plans the work")?;
            require(
                engine.worker.is_empty() && engine.opens.is_empty(),
                "engine names a worker: only a JobMaster starts those",
            )?;
            "its type decides that"
        }
        None if has_steps => "each step has its own",
        None if job.argv.is_empty() && extension.container.is_some() => return Ok(()),
        None => return check_argv("argv", &job.argv),
    };
    require(job.argv.is_empty(), &format!("argv is set for the job: {other}"))?;
    require(job.tasks == 1, &format!("tasks is {} for the job: {other}", job.tasks))
}

/// Checks the name of a step, a job worker, a project, a type or a resource.
pub(super) fn name(field: &str, name: &str) -> Checked<()> {
    let form = "it must have 1 to 63 letters, digits or \"_\", and may have \"-\" between them";
    require(
        JobId::parse(name).is_some() && !name.contains('.'),
        &format!("{field} is \"{name:.80}\": {form}"),
    )
}

fn ids(field: &str, ids: &[String]) -> Checked<()> {
    at_most(field, ids, OPTION_ITEMS)?;
    let is_id = |(at, id): (usize, &String)| {
        require(JobId::parse(id).is_some(), &format!("{field}[{at}] is \"{id:.80}\": it must be a job's id"))
    };
    ids.iter().enumerate().try_for_each(is_id)
}

pub(super) fn priority(field: &str, value: i32) -> Checked<()> {
    require(
        PRIORITIES.contains(&value),
        &format!("{field} is {value}: it must be {} to {}", PRIORITIES.start(), PRIORITIES.end()),
    )
}

/// Checks amounts of resources, and sorts them by name.
pub(super) fn amounts(field: &str, amounts: &mut [pb::Amount]) -> Checked<()> {
    at_most(field, amounts, AMOUNTS)?;
    amounts.sort_by(|one, other| one.name.cmp(&other.name));
    for (at, pb::Amount { name: of, amount }) in amounts.iter().enumerate() {
        name(&format!("{field}: a name"), of)?;
        require(*amount <= AMOUNT, &format!("{field}.{of} is {amount}: {AMOUNT} is the limit"))?;
        require(
            at == 0 || amounts[at - 1].name != *of,
            &format!("{field}.{of} is there twice: name it once"),
        )?;
    }
    Ok(())
}

/// Checks the resources that one task takes, and drops those with an amount of 0.
pub(super) fn resources(field: &str, resources: &mut Vec<pb::Amount>) -> Checked<()> {
    resources.retain(|it| it.amount != 0);
    require(
        resources.iter().all(|it| it.name != SLOTS),
        &format!("{field}.slots is set: slots are a field of the job itself"),
    )?;
    amounts(field, resources)
}

/// Compiles a selector's regular expression, within the limit of its size.
pub(crate) fn pattern(text: &str) -> Result<Regex, regex_lite::Error> {
    RegexBuilder::new(text).size_limit(PATTERN_BYTES).build()
}

pub(super) fn is_variable(name: &str) -> bool {
    (1..=NAME_BYTES).contains(&name.len()) && !name.contains(['=', '\0'])
}

pub(super) fn selectors(field: &str, selectors: &[pb::Selector]) -> Checked<()> {
    at_most(field, selectors, OPTION_ITEMS)?;
    let patterns = selectors.iter().filter(|it| it.comparison() == Comparison::Matches).count();
    require(
        patterns <= PATTERNS,
        &format!("{field} has {patterns} regular expressions: {PATTERNS} is the limit"),
    )?;

    for (at, selector) in selectors.iter().enumerate() {
        let why = match (selector.comparison(), &selector.values[..]) {
            _ if !is_variable(&selector.label) => {
                format!("its label must have 1 to {NAME_BYTES} bytes, without =")
            }
            (Comparison::Matches, [text]) => match pattern(text) {
                Ok(_) => continue,
                Err(error) => format!("that is no regular expression: {error}"),
            },
            (Comparison::In | Comparison::NotIn, values) if (1..=OPTION_ITEMS).contains(&values.len()) => {
                continue;
            }
            _ => format!("it must compare with 1 to {OPTION_ITEMS} values, or match one expression"),
        };
        return Err(invalid(format!("{field}[{at}] is \"{:.80}\": {why}", selector.to_string())));
    }
    Ok(())
}

fn placement(rules: &mut pb::PlacementRules) -> Checked<()> {
    resources("resources", &mut rules.resources)?;
    selectors("placement.required", &rules.required)?;
    selectors("placement.preferred", &rules.preferred)?;

    let spread = &rules.spread;
    require(
        spread.is_empty() || is_variable(spread),
        &format!("placement.spread is \"{spread:.80}\": it must be the name of a label"),
    )?;
    ids("placement.apart", &rules.apart)?;
    if !rules.project.is_empty() {
        name("project", &rules.project)?;
    }
    priority("priority", rules.priority).and(priority("placement.drain_order", rules.drain_order))
}

/// Whether a path names something below the directory that it starts from.
#[must_use]
pub fn is_relative_path(path: &str) -> bool {
    path.len() < NAME_BYTES
        && !path.contains(char::is_control)
        && path.split('/').all(|part| !["", ".", ".."].contains(&part))
}

/// Checks a job's files and secrets: where each comes from, and that no two paths collide.
fn inputs(job: &pb::JobSpecification, options: &pb::JobOptions) -> Checked<()> {
    at_most("files", &options.files, OPTION_ITEMS).and(at_most("secrets", &options.secrets, SECRETS))?;
    let mut paths: Vec<_> =
        options.files.iter().enumerate().map(|(at, file)| (format!("files[{at}]"), &file.path)).collect();

    for (at, pb::Secret { variable, path, key, file, value }) in options.secrets.iter().enumerate() {
        let has_target = if path.is_empty() { is_variable(variable) } else { variable.is_empty() };
        require(has_target, &format!("secrets[{at}] must go to either a variable or a path"))?;
        let is_key = key.len() <= KEY_BYTES && !key.as_bytes().starts_with(FRAME_PREFIX);
        let has_source = if key.is_empty() { is_relative_path(file) } else { is_key && file.is_empty() };
        require(
            has_source && value.is_none(),
            &format!(
                "secrets[{at}] must come from either a key, or a file below the executor's directory of secrets"
            ),
        )?;
        paths.extend((!path.is_empty()).then(|| (format!("secrets[{at}]"), path)));
    }

    for (at, (field, path)) in paths.iter().enumerate() {
        let wrong = |why| format!("{field}.path is \"{path:.80}\": {why}");
        require(is_relative_path(path), &wrong("it must be relative, without \".\" and \"..\""))?;
        require(
            job.working_directory.is_empty(),
            &wrong("files go only into an attempt's own directory, and the job names another"),
        )?;
        let holds = |one: &str, other: &str| {
            other.strip_prefix(one).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        require(
            !paths[..at].iter().any(|(_, other)| holds(path, other) || holds(other, path)),
            &wrong("another file is in its way"),
        )?;
    }
    Ok(())
}

/// Checks the `health` or the `readiness` of a job, as `field` says, and fills in its defaults.
pub(super) fn health(field: &str, check: &mut pb::HealthCheck, has_port: bool) -> Checked<()> {
    let path = &check.http;
    let key = |name: &str| format!("{field}.{name}");
    if check.argv.is_empty() {
        let is_path =
            path.is_empty() || (path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic()));
        require(is_path, &format!("{field}.http is \"{path:.80}\": it must be a path such as \"/health\""))?;
        require(
            check.port != 0 || has_port,
            &format!("{field}.port is missing: name it, or give the job a port named http"),
        )?;
        number(&key("port"), check.port, 1, u16::MAX.into(), 0)?;
    } else {
        check_argv(&key("argv"), &check.argv)?;
        let is_alone = path.is_empty() && check.port == 0;
        require(is_alone, &format!("{field} has a command and a path or port: choose one"))?;
    }

    check.interval_ms = number(&key("interval_ms"), check.interval_ms, 10, OPTION_MS, 2_000)?;
    check.timeout_ms = number(&key("timeout_ms"), check.timeout_ms, 10, OPTION_MS, 2_000)?;
    check.start_within_ms = number(&key("start_within_ms"), check.start_within_ms, 10, OPTION_MS, 60_000)?;
    check.failures = number(&key("failures"), check.failures, 1, 1_000, 3)?;
    Ok(())
}

/// The update policy of a service that states none.
pub(crate) fn default_update() -> pb::UpdatePolicy {
    let mut policy = pb::UpdatePolicy::default();
    update(&mut policy).expect("the defaults are valid");
    policy
}

fn update(policy: &mut pb::UpdatePolicy) -> Checked<()> {
    policy.parallel = number("update.parallel", policy.parallel, 1, JOB_TASKS, 1)?;
    let healthy = number("update.healthy_for_ms", policy.healthy_for_ms, 1, OPTION_MS / 2, 10_000)?;
    policy.healthy_for_ms = healthy;
    policy.deadline_ms =
        number("update.deadline_ms", policy.deadline_ms, healthy + 1, OPTION_MS, 600_000.max(2 * healthy))?;
    Ok(())
}

fn schedule(schedule: &mut pb::Schedule, tasks: u32) -> Checked<()> {
    if schedule.time_zone.is_empty() {
        schedule.time_zone = "UTC".to_owned();
    }

    schedule.cron = calendar::from_crontab(&schedule.cron);
    let bytes = schedule.cron.len() + schedule.time_zone.len();
    require(bytes <= NAME_BYTES, &format!("schedule has {bytes} bytes: {NAME_BYTES} is the limit"))?;
    Calendar::of(schedule).map_err(invalid)?;
    let overlap = schedule.overlap;
    require(
        pb::Overlap::try_from(overlap).is_ok(),
        &format!("schedule.overlap is {overlap}: it must be 0 (skip), 1 (allow) or 2 (replace)"),
    )?;

    number("schedule.skip_after_ms", schedule.skip_after_ms, 1_000, 366 * OPTION_MS, 0)?;
    let (most, default) = RUN_HISTORY;
    schedule.history =
        number("schedule.history", schedule.history, 1, most.min(HISTORY_TASKS / tasks), default)?;
    Ok(())
}

/// Checks the steps of a job, and fills in their defaults. Returns the number of their tasks.
fn steps(steps: &mut [pb::Step]) -> Checked<u32> {
    at_most("steps", steps, OPTION_ITEMS)?;
    let names: Vec<_> = steps.iter().map(|step| step.name.clone()).collect();
    for (at, step) in steps.iter_mut().enumerate() {
        name(&format!("steps[{at}].name"), &step.name)?;
        require(
            !names[..at].contains(&step.name),
            &format!("steps[{at}].name is {:?}: an earlier step has that name", step.name),
        )?;
        check_argv(&format!("steps[{at}].argv"), &step.argv)?;
        step.tasks = number(&format!("steps[{at}].tasks"), step.tasks, 1, JOB_TASKS, 1)?;
        resources(&format!("steps[{at}].resources"), &mut step.resources)?;
        at_most(&format!("steps[{at}].after"), &step.after, OPTION_ITEMS)?;
        if let Some(other) = step.after.iter().find(|other| !names.contains(other)) {
            return Err(invalid(format!(
                "steps[{at}].after names \"{other:.80}\": the steps are {}",
                names.join(", ")
            )));
        }
    }

    let graph: Vec<_> = steps.iter().map(|step| (step.name.as_str(), &step.after[..])).collect();
    dependency_order(&graph)
        .map_err(|(at, cycle)| invalid(format!("steps[{at}].after makes a cycle: {cycle}")))?;

    let tasks = steps.iter().map(|step| step.tasks).sum();
    require(tasks <= JOB_TASKS, &format!("steps have {tasks} tasks together: {JOB_TASKS} is the limit"))?;
    Ok(tasks)
}

/// Sorts a graph topologically. Each item is a name with the names that it waits for; unknown names are ignored. Returns the
/// positions of the items, each after those that it waits for.
///
/// # Errors
/// A cycle: the position at which it begins, and its names.
pub fn dependency_order(graph: &[(&str, &[String])]) -> Result<Vec<usize>, (usize, String)> {
    let place = |name: &String| graph.iter().position(|(other, _)| other == name);
    let mut order = Vec::new();
    let mut done = vec![false; graph.len()];

    for start in 0..graph.len() {
        let mut path = vec![start];
        while let Some(&last) = path.last().filter(|last| !done[**last]) {
            let Some(next) = graph[last].1.iter().filter_map(place).find(|next| !done[*next]) else {
                done[last] = true;
                order.extend(path.pop());
                continue;
            };
            if path.contains(&next) {
                let cycle = path.iter().skip_while(|at| **at != next).chain([&next]);
                return Err((next, cycle.map(|at| graph[*at].0).collect::<Vec<_>>().join(" -> ")));
            }
            path.push(next);
        }
    }
    Ok(order)
}
