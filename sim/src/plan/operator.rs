//! The requests of a migration's operator. The operator does not check the state first, so many are rejected.

use super::MigrationStep as Step;
use crate::common::fixtures::DATABASE_CONFIGS;
use pb::{StageAction, change_sources_request::Change, source_config::Upstream};
use quorate_core::random::Rng;
use quorate_proto::{
    v1::{self as pb, client_request::Body as Ask},
    v2,
};

const DATABASE_SOURCE: &str = "s3";

pub(crate) fn worker(number: u64) -> String {
    format!("w{number}")
}

/// The password that is sent with this config of a task, or with the database of this source.
pub(crate) fn password(config: &str) -> String {
    format!("password of {config}")
}

pub(crate) fn request(step: Step, luck: u32) -> Option<Ask> {
    let draws = &mut Rng::new(luck.into(), 1);
    let name = format!("s{}", draws.range(0, 2));
    let worker = worker(draws.range(0, 3));
    let task = draws.range(0, 2);
    let which = draws.range(0, 9);
    let seldom = draws.range(0, 3) == 0;
    let workers = Vec::from_iter(which.is_multiple_of(2).then(|| worker.clone()));
    let config = |name: &String| {
        let upstream = Some(Upstream::File(pb::FileUpstream { path: format!("{}", luck % 2) }));
        Some(pb::SourceConfig { name: name.clone(), upstream })
    };
    let put_task = |version| pb::PutTask {
        config: format!("t{task}.{version}"),
        password: password(&format!("t{task}.{version}")),
        name: format!("t{task}"),
        sources: [name.clone(), "s3".to_owned()][..1 + usize::from(which == 0)]
            .iter()
            .map(|name| pb::TaskSource {
                name: name.clone(),
                from: if task == 0 { "0" } else { "" }.to_owned(),
            })
            .collect(),
        mode: [1, 3, 2][task as usize],
        // Two tasks want the same.
        target: format!("target-{}", task % 2),
        paused: seldom,
    };
    let change = match step {
        Step::Source => {
            let worker = if seldom { worker } else { String::new() };
            let new = pb::PutSource {
                config: config(&name),
                worker,
                enable_relay: which < 2,
                ..Default::default()
            };
            let other = pb::PutSource { config: config(&"s3".to_owned()), ..Default::default() };
            Change::Create(pb::PutSources { sources: [other, new][usize::from(which != 9)..].to_vec() })
        }
        Step::Configure if which < 3 => {
            Change::Update(pb::PutSource { config: config(&name), ..Default::default() })
        }
        Step::Configure if which < 6 => Change::Enable(pb::EnableSource { name, enabled: which != 3 }),
        Step::Configure => Change::Delete(pb::DeleteSource { name, force: which.is_multiple_of(2) }),
        Step::Task if which >= 8 => Change::UpdateTask(put_task(luck % 2)),
        Step::Task => Change::StartTask(put_task(0)),
        Step::Control => Change::ControlTask(pb::ControlTask {
            action: [2, 2, 3, 3, 3, 4][draws.range(0, 5) as usize],
            task: if seldom { String::new() } else { format!("t{task}") },
            sources: Vec::from_iter(
                (which.is_multiple_of(3) || (seldom && workers.is_empty())).then_some(name),
            ),
            workers,
        }),
        Step::Relay => {
            let action = if seldom { draws.range(2, 4) as i32 } else { StageAction::Start.into() };
            Change::Relay(pb::ControlRelay {
                action,
                source: name,
                workers: if which < 8 { vec![worker] } else { Vec::new() },
            })
        }
        Step::Transfer if which < 2 => Change::Rebalance(pb::Rebalance { limit: 1 }),
        Step::Transfer => Change::Transfer(pb::TransferSource { name, worker }),
        Step::Remove => Change::RemoveWorker(worker),
        Step::Work { .. } | Step::Crash | Step::Leave => return None,
    };
    Some(pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into())
}

/// The first value from `luck` on with which [`Step::Control`] stops a task on all its sources.
pub(crate) fn stopping(luck: u32) -> u32 {
    let stops = |luck: &u32| match request(Step::Control, *luck) {
        Some(Ask::ChangeSources(pb::ChangeSourcesRequest {
            change: Some(Change::ControlTask(it)), ..
        })) => {
            it.action() == StageAction::Stop
                && !it.task.is_empty()
                && it.sources.is_empty()
                && it.workers.is_empty()
        }
        _ => false,
    };
    (0..).map(|more| luck.wrapping_add(more)).find(stops).expect("some values stop a task")
}

/// Creates the source that all tasks into databases read, unless it is there.
pub(crate) fn database_source() -> Ask {
    let upstream = Some(Upstream::File(pb::FileUpstream { path: "0".to_owned() }));
    let config = Some(pb::SourceConfig { name: DATABASE_SOURCE.to_owned(), upstream });

    let change =
        Change::Create(pb::PutSources { sources: vec![pb::PutSource { config, ..Default::default() }] });
    pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into()
}

/// Starts a task into a database, now and then on two sources. Sometimes it updates or stops that task instead.
pub(crate) fn database_task(luck: u32) -> Ask {
    let draws = &mut Rng::new(luck.into(), 2);
    let number = draws.range(0, 2) as usize % DATABASE_CONFIGS.len();
    let config = DATABASE_CONFIGS[number];
    let (mode, from) = if number == 0 { (pb::TaskMode::All, "") } else { (pb::TaskMode::Incremental, "0") };

    let mut sources = vec![DATABASE_SOURCE.to_owned()];
    if draws.range(0, 3) == 0 {
        sources.push(format!("s{}", draws.range(0, 2)));
    }

    let task = pb::PutTask {
        name: format!("d{number}"),
        config: config.to_owned(),
        password: password(config),
        sources: Vec::from_iter(
            sources.into_iter().map(|name| pb::TaskSource { name, from: from.to_owned() }),
        ),
        mode: mode.into(),
        target: String::new(),
        paused: false,
    };
    let change = match draws.range(0, 9) {
        0 => Change::UpdateTask(task),
        1 => Change::ControlTask(pb::ControlTask {
            action: StageAction::Stop.into(),
            task: task.name,
            ..Default::default()
        }),
        _ => Change::StartTask(task),
    };
    pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into()
}

/// An order for one of the listed subtasks that have failed on the way to a database. Lucks that differ only in their lowest two bits
/// choose the same subtask, and order something else.
pub(crate) fn skip(luck: u32, list: &pb::ListSourcesReply, tail: &v2::ReplyTail) -> Option<v2::SkipRequest> {
    let subtasks = list.sources.iter().flat_map(|status| &status.subtasks).filter(|it| it.target.is_empty());
    let failed =
        Vec::from_iter(subtasks.filter(|it| it.observed.as_ref().is_some_and(|it| !it.error.is_empty())));
    let subtask = failed.get((luck / 4) as usize % failed.len().max(1))?;

    // Of an old worker, only the text is known. Its subtask must take no order.
    let progress = tail.progress.iter().find(|it| (&it.source, &it.task) == (&subtask.source, &subtask.task));
    let position = progress.map_or(&subtask.observed.as_ref()?.position, |it| &it.position);
    let line: usize = position.parse().ok()?;

    let mut request = v2::SkipRequest::default();
    request.source.clone_from(&subtask.source);
    request.task.clone_from(&subtask.task);
    request.at.clone_from(position);
    match luck % 4 {
        0 if progress.is_some_and(|it| it.can_be_skipped) => request.to = (line + 2).to_string(),
        1 => {
            request.replace.push(format!("DELETE FROM t WHERE line = {line}"));
            request.password = password(&subtask.config);
        }
        _ => {}
    }
    Some(request)
}
