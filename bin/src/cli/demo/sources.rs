//! A migration task copies a growing file. Its worker is killed; then the next worker is killed together with the leader.

use super::{
    screen::Screen,
    summary::{Check, Summary, ms},
};
use crate::{cluster::Client, failure::Failure, local::LocalCluster};
use pb::{change_sources_request::Change, source_config::Upstream};
use quorate_proto::v1 as pb;
use serde_json::json;
use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::time::sleep;

const WORKERS: [&str; 2] = ["worker-1", "worker-2"];
const SOURCE: &str = "orders";
const LEASE: &str = "2s";
/// How many lines are added to the source at a time.
const BURST_LINES: u64 = 50;
/// The time between two bursts.
const BURST_PAUSE: Duration = Duration::from_millis(20);
/// The bytes that a worker copies before it is killed.
const SHARE: u64 = 20_000;
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

struct Story<'a> {
    local: &'a mut LocalCluster,
    cluster: &'a Client,
    screen: &'a Screen,
    source: File,
    target: PathBuf,
    lines: u64,
    bytes: u64,
}

/// Plays the demo on a cluster that has just started.
///
/// # Errors
/// A step failed.
pub(super) async fn play(
    local: &mut LocalCluster,
    cluster: &Client,
    directory: &Path,
    screen: &Screen,
) -> Result<Summary, Failure> {
    local.at_newest_level(cluster).await?;

    let shared = directory.to_string_lossy();
    let endpoints = local.endpoints.join(",");
    for name in WORKERS {
        local.add(
            directory,
            name,
            &[
                "worker",
                "run",
                "--endpoints",
                &endpoints,
                "--name",
                name,
                "--shared-dir",
                &shared,
                "--lease",
                LEASE,
            ],
        )?;
    }

    let path = directory.join("orders.log");
    let target = directory.join("copy").join(SOURCE);
    let mut story =
        Story { local, cluster, screen, source: File::create_new(&path)?, target, lines: 0, bytes: 0 };
    story.begin().await?;

    let first = story.copying(0).await?;
    let (second, alone) = story.lose(&first, false).await?;
    story.local.agents.iter_mut().filter(|it| it.name == first.worker).try_for_each(|it| it.start())?;
    screen.say(&format!("{} is started again, and stands by", first.worker));
    let (third, together) = story.lose(&second, true).await?;
    story.until("the target to have all lines", false, |story, _| story.copied() >= story.bytes).await?;

    let written = fs::read(&path)?;
    let copied = fs::read(&story.target)?;
    let epochs = [first.epoch, second.epoch, third.epoch];
    let check = |name, ok, text| Check { name, ok, text };
    let checks = vec![
        check(
            "every-line-once",
            written == copied,
            format!("the target has all {} lines of the source, each once and in order", story.lines),
        ),
        check(
            "moved",
            first.worker != second.worker,
            format!(
                "{} went on {alone} ms after {} was killed, with a lease of {LEASE}",
                second.worker, first.worker
            ),
        ),
        check(
            "moved-without-leader",
            second.worker != third.worker,
            format!(
                "{} went on {together} ms after {} and the leader were killed",
                third.worker, second.worker
            ),
        ),
        check(
            "epochs-grow",
            epochs.is_sorted_by(|one, next| one < next),
            format!("each worker had a higher epoch than the one before: {epochs:?}"),
        ),
    ];

    Ok(Summary {
        checks,
        figures: json!({ "lines": story.lines, "worker_outage_ms": alone, "leader_and_worker_outage_ms": together }),
    })
}

impl Story<'_> {
    /// Creates the source, and starts the migration task.
    async fn begin(&self) -> Result<(), Failure> {
        let config = pb::SourceConfig {
            name: SOURCE.into(),
            upstream: Some(Upstream::File(pb::FileUpstream { path: "orders.log".into() })),
        };
        let source = pb::PutSource { config: Some(config), ..Default::default() };
        let sources = vec![pb::TaskSource { name: SOURCE.into(), from: String::new() }];
        let task = pb::PutTask { name: "copy".into(), sources, target: "copy".into(), ..Default::default() };

        for change in [Change::Create(pb::PutSources { sources: vec![source] }), Change::StartTask(task)] {
            let reply = self
                .cluster
                .call(pb::ChangeSourcesRequest { request_id: None, change: Some(change) })
                .await?;
            reply.notes.iter().for_each(|note| self.screen.say(note));
        }
        Ok(())
    }

    fn copied(&self) -> u64 {
        fs::metadata(&self.target).map_or(0, |it| it.len())
    }

    /// Polls the source's binding to a worker until `is_reached` holds. With `grows`, lines are added to the source meanwhile.
    async fn until(
        &mut self,
        what: &str,
        grows: bool,
        is_reached: impl Fn(&Self, &pb::Bound) -> bool,
    ) -> Result<pb::Bound, Failure> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        while Instant::now() < deadline {
            self.local.check()?;

            let added = if grows { self.lines + 1..self.lines + 1 + BURST_LINES } else { 0..0 };
            let text: String = added.map(|number| format!("order {number}\n")).collect();
            self.source.write_all(text.as_bytes())?;
            self.lines += text.lines().count() as u64;
            self.bytes += text.len() as u64;

            let listed = self.cluster.call(pb::ListSourcesRequest::default()).await?.sources;
            let bound = listed.into_iter().find_map(|it| it.bound).unwrap_or_default();
            let line = format!(
                "  source {:>7} bytes   target {:>7} bytes   {}",
                self.bytes,
                self.copied(),
                bound.worker
            );
            self.screen.draw(vec![String::new(), line]);

            if is_reached(self, &bound) {
                return Ok(bound);
            }
            sleep(BURST_PAUSE).await;
        }

        Err(Failure::refused(format!("waited {STEP_TIMEOUT:?} in vain for {what}")))
    }

    /// Waits until a worker with an epoch above `epoch` has copied its share.
    async fn copying(&mut self, epoch: u64) -> Result<pb::Bound, Failure> {
        let wanted = self.copied() + SHARE;
        let bound = self
            .until("a worker to copy", true, |story, bound| bound.epoch > epoch && story.copied() >= wanted)
            .await?;
        self.screen.say(&format!("{} copies, under epoch {}", bound.worker, bound.epoch));
        Ok(bound)
    }

    /// Kills the bound worker, and the leader too if asked. Returns the next binding, and the milliseconds until its worker had
    /// copied its share.
    async fn lose(&mut self, bound: &pb::Bound, with_leader: bool) -> Result<(pb::Bound, u64), Failure> {
        let leader = format!("master-{}", self.cluster.leader().await?.leader);
        let killed = Instant::now();
        for process in
            self.local.processes().filter(|it| it.name == bound.worker || (with_leader && it.name == leader))
        {
            self.screen.say(&format!("killing {} with SIGKILL", process.name));
            process.kill().await;
        }

        Ok((self.copying(bound.epoch).await?, ms(killed.elapsed())))
    }
}
