//! Polls the cluster through the client, and prints what has changed.

use super::{panel, view::View};
use crate::{
    cli::{demo::screen::Screen, executor::all as all_executors, job::show::whole as whole_job},
    cluster::Client,
    failure::Failure,
    output::records,
};
use futures::future::join_all;
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

const PERIOD: Duration = Duration::from_millis(100);
/// A master that does not answer within this time is shown as silent.
const SILENT: Duration = Duration::from_millis(300);

/// Polls forever. Drop the future to stop.
pub(super) async fn observe(
    cluster: Client,
    job: String,
    view: Arc<watch::Sender<View>>,
    screen: Arc<Screen>,
) {
    futures::join!(masters(&cluster, &view, &screen), records(&cluster, &job, &view, &screen));
}

/// Keeps the status of the masters in `view` up to date.
async fn masters(cluster: &Client, view: &watch::Sender<View>, screen: &Screen) {
    let endpoints = cluster.endpoints();
    loop {
        let asked = endpoints.iter().map(|endpoint| timeout(SILENT, cluster.status(endpoint)));
        let statuses: Vec<_> = join_all(asked).await.into_iter().map(|answer| answer.ok()?.ok()).collect();
        view.send_modify(|view| {
            let next = View { masters: statuses, ..view.clone() };
            say_leader(view, &next, screen);
            *view = next;
        });

        screen.draw(panel::lines(&view.borrow()));
        sleep(PERIOD).await;
    }
}

/// Keeps the executors and the job in `view` up to date.
async fn records(cluster: &Client, job: &str, view: &watch::Sender<View>, screen: &Screen) {
    loop {
        // Without a leader these reads fail, and the last view stays.
        let (executors, job) = futures::join!(all_executors(cluster), whole_job(cluster, job));
        view.send_modify(|view| {
            let mut next = view.clone();
            take(&mut next, executors, job);
            say_executors(view, &next, screen);
            say_tasks(view, &next, screen);
            *view = next;
        });

        screen.draw(panel::lines(&view.borrow()));
        sleep(PERIOD).await;
    }
}

/// Stores the answers that succeeded in `view`.
fn take(
    view: &mut View,
    executors: Result<Vec<pb::ExecutorStatus>, Failure>,
    job: Result<pb::JobStatus, Failure>,
) {
    if let Ok(executors) = executors {
        let named = executors.iter().filter_map(|status| status.executor.as_ref());
        view.names.extend(named.map(|executor| (executor.id, executor.name.clone())));
        view.executors = executors;
    }
    if let Ok(job) = job {
        view.job = Some(job);
    }
}

fn say_leader(before: &View, after: &View, screen: &Screen) {
    let leader = |view: &View| {
        let place = view.leader()?;
        view.masters.get(place)?.as_ref().map(|status| (status.node, status.term))
    };

    match (leader(before), leader(after)) {
        (was, Some((node, term))) if was != Some((node, term)) => {
            screen.say(&format!("master-{node} leads in term {term}"));
        }
        (Some(_), None) => screen.say("no master leads: the others notice the silence and vote"),
        _ => {}
    }
}

fn say_executors(before: &View, after: &View, screen: &Screen) {
    let ids = |view: &View| -> Vec<u64> {
        view.executors
            .iter()
            .filter_map(|status| status.executor.as_ref())
            .map(|executor| executor.id)
            .collect()
    };
    let was = ids(before);
    let is = ids(after);

    for id in is.iter().filter(|id| !was.contains(id)) {
        screen.say(&format!("{} is registered as executor {id}", after.name(*id)));
    }
    for id in was.iter().filter(|id| !is.contains(id)) {
        screen.say(&format!(
            "{} is lost: its lease and the grace are over; its tasks may move",
            after.name(*id)
        ));
    }
}

fn say_tasks(before: &View, after: &View, screen: &Screen) {
    let old: BTreeMap<u32, &pb::Task> = before.tasks().iter().map(|task| (task.number, task)).collect();
    for task in after.tasks() {
        let was = old.get(&task.number);
        let online = task.state == i32::from(pb::TaskState::Online);
        let place = after.name(task.executor);
        if was.is_some_and(|was| was.state == task.state && was.epoch == task.epoch) {
            continue;
        }

        if online && task.moves > 0 {
            let from = after.name(task.last_executor);
            screen.say(&format!(
                "task {} runs on {place} (epoch {}): it moved because {from} was lost",
                task.number, task.epoch
            ));
        } else if online {
            screen.say(&format!("task {} runs on {place} (epoch {})", task.number, task.epoch));
        } else if records::is_task_terminal(task.state) {
            let state = records::task_state(task.state);
            let place = after.name(task.last_executor);
            screen.say(&format!("task {} is {state} on {place} (epoch {})", task.number, task.epoch));
        }
    }
}
