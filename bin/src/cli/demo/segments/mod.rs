//! Two proxies write rows into the segments of a collection, a writer reads and flushes them, and the leader is killed.

mod checks;
mod log;

use super::{screen::Screen, summary::Summary};
use crate::{cluster::Client, failure::Failure, local::LocalCluster, output::catalog};
use checks::Facts;
use futures::TryStreamExt as _;
use log::Log;
use quorate_net::client::Participant;
use quorate_proto::v1::{self as pb, FieldType, ParticipantRole};
use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::time::sleep;

const PROXIES: usize = 2;
const COLLECTION: &str = "photos";
/// Rows in a segment of the demo.
const SEGMENT_ROWS: u64 = 1_000;
/// The size of a row: a number and a vector of 30 floats.
const ROW_BYTES: u64 = 128;
/// Rows that a proxy writes at once.
const BATCHES: [u64; 4] = [5, 40, 17, 90];
/// How long a batch takes to reach the log. No tick may pass it meanwhile.
const APPEND: Duration = Duration::from_millis(40);
/// How often the writer reports what it has read.
const REPORT: Duration = Duration::from_millis(100);
/// How long the proxies write before the leader is killed, and after they have gone on.
const WRITE_PHASE: Duration = Duration::from_millis(2_500);
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
/// How many segments the panel shows.
const SHOWN: usize = 8;

fn lock(log: &Mutex<Log>) -> MutexGuard<'_, Log> {
    log.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Plays the demo on a cluster that has just started.
///
/// # Errors
/// A step failed.
pub(super) async fn play(
    local: &mut LocalCluster,
    cluster: &Client,
    screen: &Arc<Screen>,
) -> Result<Summary, Failure> {
    local.at_newest_level(cluster).await?;
    let collection = cluster.call(collection()).await?;
    let name = &collection.name;
    let rows = collection.segment_rows;
    screen.say(&format!("collection {name} is there: a segment has room for {rows} rows"));

    let log = Arc::new(Mutex::new(Log::default()));
    let mut proxies = tokio::task::JoinSet::new();
    let stop = Arc::new(AtomicBool::new(false));
    for proxy in 0..PROXIES {
        proxies.spawn(write(cluster.clone(), collection.id, proxy, Arc::clone(&log), Arc::clone(&stop)));
    }
    screen.say(&format!("{PROXIES} proxies write rows, and a writer reads them"));

    let writer = register(cluster, ParticipantRole::Writer, "writer".to_owned()).await?;
    let mut story = Story { local, cluster, log: &log, writer: &writer, collection: collection.id, screen };
    let steps = async {
        story.read_for(WRITE_PHASE).await?;
        let (leader, killed) = story.kill_leader().await?;
        story.until_all_wrote_since(killed).await?;
        story.read_for(WRITE_PHASE).await?;
        story.until_enough_are_full().await?;
        stop.store(true, Ordering::Relaxed);
        proxies.join_all().await.into_iter().collect::<Result<(), Failure>>()?;
        screen.say("the proxies leave; full segments are flushed when the tick has passed all their room");
        Ok((leader, killed, story.until_flushed().await?))
    };
    let (leader, killed, segments) = tokio::select! {
        Err(failure) = follow_ticks(cluster, &log) => Err(failure),
        ended = steps => ended,
    }?;

    let facts = Facts { collection, segments, leader, killed, proxies: PROXIES };
    Ok(checks::summary(&facts, &lock(&log), screen.seconds()))
}

fn collection() -> pb::CreateCollectionRequest {
    let field = |name: &str, kind: FieldType| pb::Field {
        name: name.into(),
        r#type: kind.into(),
        ..Default::default()
    };
    let key = pb::Field { primary_key: true, ..field("id", FieldType::Int64) };
    let vector = pb::Field { dimension: 30, ..field("vector", FieldType::FloatVector) };
    pb::CreateCollectionRequest {
        name: COLLECTION.into(),
        fields: vec![key, vector],
        segment_bytes: SEGMENT_ROWS * ROW_BYTES,
        ..Default::default()
    }
}

async fn register(cluster: &Client, role: ParticipantRole, name: String) -> Result<Participant, Failure> {
    let request = pb::RegisterParticipantRequest { role: role.into(), name, ..Default::default() };
    Ok(cluster.participate(request).await?)
}

/// Runs one proxy: it gets room, then a timestamp, and writes if the room may still be used.
async fn write(
    cluster: Client,
    collection: u64,
    number: usize,
    log: Arc<Mutex<Log>>,
    stop: Arc<AtomicBool>,
) -> Result<(), Failure> {
    let proxy = register(&cluster, ParticipantRole::Proxy, format!("proxy-{}", number + 1)).await?;
    for rows in BATCHES.into_iter().cycle() {
        if stop.load(Ordering::Relaxed) {
            break;
        }

        let began = Instant::now();
        let demands = vec![pb::SegmentDemand { collection, rows, ..Default::default() }];
        let assigned = cluster.call(pb::AssignSegmentsRequest { demands }).await?;

        let log = &log;
        let append = |timestamp| async move {
            sleep(APPEND).await;
            lock(log).append(number, began, timestamp, &assigned);
        };
        proxy.write(append).await?;
    }

    Ok(proxy.leave().await?)
}

/// Tells the log how far it may be read.
async fn follow_ticks(cluster: &Client, log: &Mutex<Log>) -> Result<(), Failure> {
    let request = pb::ReadFeedRequest { feed: pb::Feed::ProxyTicks.into(), ..Default::default() };
    let mut replies = cluster.watch_feed(request);
    while let Some(reply) = replies.try_next().await? {
        reply.messages.iter().for_each(|tick| lock(log).ticked(tick.timestamp));
    }
    Ok(())
}

/// What the steps need.
struct Story<'a> {
    local: &'a mut LocalCluster,
    cluster: &'a Client,
    log: &'a Mutex<Log>,
    writer: &'a Participant,
    collection: u64,
    screen: &'a Screen,
}

impl Story<'_> {
    /// One round of the writer: reads the log, reports what it has read, and flushes what it is told to. Returns the segments.
    async fn read(&mut self) -> Result<Vec<pb::Segment>, Failure> {
        self.local.check()?;

        let request = {
            let log = lock(self.log);
            let read_below = log.tick;
            self.writer.has_read(read_below);
            let rows = log.rows(read_below).into_iter();
            pb::ReportRowsRequest {
                collection: self.collection,
                channel: 0,
                read_below,
                segments: rows.map(|(segment, rows)| pb::SegmentRows { segment, rows }).collect(),
                flushed: log.flushed(),
            }
        };
        let reply = self.cluster.call(request).await?;

        for segment in reply.flush {
            if lock(self.log).flush(segment) {
                let rows = lock(self.log).rows(u64::MAX).get(&segment).copied().unwrap_or(0);
                self.screen.say(&format!("segment {segment} is flushed, with {rows} rows"));
            }
        }

        let request =
            pb::ListSegmentsRequest { collection: self.collection, limit: 1_000, ..Default::default() };
        let segments = self.cluster.call(request).await?.segments;

        let shown = &segments[segments.len().saturating_sub(SHOWN)..];
        let lines = shown.iter().map(|segment| {
            let bar = catalog::bar(segment, SEGMENT_ROWS);
            let state = catalog::segment_state(segment);
            format!("  segment {}  {bar}  {:>5} rows  {state}", segment.id, segment.rows)
        });
        self.screen.draw([String::new()].into_iter().chain(lines).collect());
        Ok(segments)
    }

    async fn read_for(&mut self, time: Duration) -> Result<(), Failure> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.read().await?;
            sleep(REPORT).await;
        }
        Ok(())
    }

    async fn kill_leader(&mut self) -> Result<(String, Instant), Failure> {
        let leader = self.cluster.leader().await?.leader;
        let place = usize::try_from(leader).unwrap_or(0).checked_sub(1);
        let process = place.and_then(|place| self.local.masters.get_mut(place));
        let process = process.ok_or_else(|| Failure::refused("the leader is unknown"))?;

        self.screen.say(&format!("killing {}, the leader, with SIGKILL", process.name));
        let killed = Instant::now();
        process.kill().await;
        Ok((process.name.clone(), killed))
    }

    async fn until_all_wrote_since(&mut self, killed: Instant) -> Result<(), Failure> {
        let deadline = killed + STEP_TIMEOUT;
        while checks::outage(&lock(self.log), killed, PROXIES).is_none() {
            if Instant::now() > deadline {
                return Err(Failure::refused(format!(
                    "waited {STEP_TIMEOUT:?} in vain for the proxies to go on"
                )));
            }
            self.read().await?;
        }

        self.screen.say("all proxies write again");
        Ok(())
    }

    /// On a busy machine the proxies need longer to fill the segments that the checks ask for.
    async fn until_enough_are_full(&mut self) -> Result<(), Failure> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        let is_full = |segment: &&pb::Segment| segment.state() != pb::SegmentState::Growing;

        while self.read().await?.iter().filter(is_full).count() < checks::FLUSHED_MIN {
            if Instant::now() > deadline {
                return Err(Failure::refused(format!("waited {STEP_TIMEOUT:?} in vain for full segments")));
            }
            sleep(REPORT).await;
        }
        Ok(())
    }

    /// Waits until no segment is left that is sealed and not flushed.
    async fn until_flushed(&mut self) -> Result<Vec<pb::Segment>, Failure> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let segments = self.read().await?;
            let open = |segment: &pb::Segment| {
                matches!(segment.state(), pb::SegmentState::Sealed | pb::SegmentState::Flushing)
            };
            if !segments.iter().any(open) {
                return Ok(segments);
            }

            if Instant::now() > deadline {
                return Err(Failure::refused(format!(
                    "waited {STEP_TIMEOUT:?} in vain for full segments to be flushed"
                )));
            }
            sleep(REPORT).await;
        }
    }
}
