//! Two proxies write rows into the segments of a collection, two writers flush them, and two query nodes load them. The leader is
//! killed, and then a writer and a query node.

mod checks;
mod log;
mod processes;

use super::{screen::Screen, summary::Summary};
use crate::{cluster::Client, failure::Failure, local::LocalCluster, output::catalog};
use checks::Facts;
use futures::TryStreamExt as _;
use log::Log;
use processes::Process;
use quorate_core::routes::Routes;
use quorate_proto::{
    message,
    v1::{self as pb, FieldType, ParticipantRole},
    v2,
};
use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::sleep,
};

const PROXIES: usize = 2;
const COLLECTION: &str = "photos";
/// The writer and the query node that are killed.
const VICTIMS: [&str; 2] = ["writer-1", "query-1"];
/// In the place of the name of a process.
const NOBODY: &str = "-";
/// Rows in a segment of the demo.
const SEGMENT_ROWS: u64 = 1_000;
/// The size of a row: a number and a vector of 30 floats.
const ROW_BYTES: u64 = 128;
/// Rows that a proxy writes at once.
const BATCHES: [u64; 4] = [5, 40, 17, 90];
/// How long a batch takes to reach the log. No tick may pass it meanwhile.
const APPEND: Duration = Duration::from_millis(40);
/// How often the panel is drawn.
const LOOK: Duration = Duration::from_millis(100);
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
    let mut proxies = JoinSet::new();
    let stop = Arc::new(AtomicBool::new(false));
    for proxy in 0..PROXIES {
        proxies.spawn(write(cluster.clone(), collection.id, proxy, Arc::clone(&log), Arc::clone(&stop)));
    }
    screen.say(&format!(
        "{PROXIES} proxies write rows; writers store them, and query nodes load what is stored"
    ));

    let process = |name: &str| Process {
        name: name.to_owned(),
        cluster: cluster.clone(),
        log: Arc::clone(&log),
        screen: Arc::clone(screen),
    };
    let mut processes = JoinSet::new();
    let victims =
        [processes.spawn(process(VICTIMS[0]).write()), processes.spawn(process(VICTIMS[1]).serve())];
    processes.spawn(process("writer-2").write());
    processes.spawn(process("query-2").serve());
    cluster.call_v2(message!(v2::LoadRequest { collection: COLLECTION.to_owned() })).await?;

    let routes = Routes::new(COLLECTION.to_owned());
    let mut story =
        Story { local, cluster, log: &log, routes, nodes: Vec::new(), collection: collection.id, screen };
    let steps = async {
        story.watch_for(WRITE_PHASE).await?;
        let (leader, killed) = story.kill_leader().await?;
        story.until_all_wrote_since(killed).await?;
        story.watch_for(WRITE_PHASE).await?;
        let moved = story.kill_processes(&victims).await?;

        story.until_enough_are_full().await?;
        stop.store(true, Ordering::Relaxed);
        proxies.join_all().await.into_iter().collect::<Result<(), Failure>>()?;
        screen.say("the proxies leave; full segments are flushed when the tick has passed all their room");
        let segments = story.until_flushed().await?;

        let at_writers = story.routes.channels().iter().flat_map(|channel| channel.segments.iter().copied());
        let routed = story.routes.segments().map(|route| route.segment).chain(at_writers).collect();
        Ok(Facts { collection, segments, leader, killed, proxies: PROXIES, moved, routed })
    };
    let facts = tokio::select! {
        Err(failure) = follow_ticks(cluster, &log) => Err(failure),
        failure = first_failure(&mut processes) => Err(failure),
        ended = steps => ended,
    }?;

    Ok(checks::summary(&facts, &lock(&log), screen.seconds()))
}

/// Resolves when a process fails. One that the story has killed has not failed.
async fn first_failure(processes: &mut JoinSet<Result<(), Failure>>) -> Failure {
    while let Some(ended) = processes.join_next().await {
        match ended {
            Ok(Err(failure)) => return failure,
            Err(error) if error.is_panic() => return Failure::refused(error.to_string()),
            Ok(Ok(())) | Err(_) => {}
        }
    }
    Failure::refused("all writers and query nodes have ended")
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
        channels: PROXIES as u32,
        segment_bytes: SEGMENT_ROWS * ROW_BYTES,
        ..Default::default()
    }
}

/// Runs one proxy: it gets room, then a timestamp, and writes if the room may still be used.
async fn write(
    cluster: Client,
    collection: u64,
    number: usize,
    log: Arc<Mutex<Log>>,
    stop: Arc<AtomicBool>,
) -> Result<(), Failure> {
    let role = ParticipantRole::Proxy.into();
    let name = format!("proxy-{}", number + 1);
    let proxy =
        cluster.participate(pb::RegisterParticipantRequest { role, name, ..Default::default() }).await?;

    for rows in BATCHES.into_iter().cycle() {
        if stop.load(Ordering::Relaxed) {
            break;
        }

        let began = Instant::now();
        let demands = vec![pb::SegmentDemand { collection, channel: number as u32, rows, partition: 0 }];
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

/// Tells the log of each tick, behind which no row may come.
async fn follow_ticks(cluster: &Client, log: &Mutex<Log>) -> Result<(), Failure> {
    let request = pb::ReadFeedRequest { feed: pb::Feed::ProxyTicks.into(), ..Default::default() };
    let mut replies = cluster.watch_feed(request);
    while let Some(reply) = replies.try_next().await? {
        reply.messages.iter().for_each(|tick| lock(log).ticked(tick.timestamp));
    }
    Ok(())
}

/// The name of a channel's owner.
fn owner(channel: &v2::ChannelRoute) -> &str {
    channel
        .status
        .as_ref()
        .filter(|status| !status.writer_name.is_empty())
        .map_or(NOBODY, |status| &status.writer_name)
}

/// What the steps need.
struct Story<'a> {
    local: &'a mut LocalCluster,
    cluster: &'a Client,
    log: &'a Mutex<Log>,
    routes: Routes,
    nodes: Vec<v2::QueryNodeStatus>,
    collection: u64,
    screen: &'a Screen,
}

impl Story<'_> {
    /// Draws the owners of the channels, and the newest segments with their places. Returns all segments.
    async fn look(&mut self) -> Result<Vec<pb::Segment>, Failure> {
        self.local.check()?;

        let request =
            pb::ListSegmentsRequest { collection: self.collection, limit: 1_000, ..Default::default() };
        let segments = self.cluster.call(request).await?.segments;
        self.cluster.follow_routes(&mut self.routes).await?;
        self.nodes = self.cluster.call_v2(v2::ListQueryNodesRequest::default()).await?.nodes;

        let mut lines = vec![String::new()];
        for (number, channel) in self.routes.channels().iter().enumerate() {
            lines.push(format!("  channel {number}  {}", owner(channel)));
        }
        for segment in &segments[segments.len().saturating_sub(SHOWN)..] {
            let bar = catalog::bar(segment, SEGMENT_ROWS);
            let state = catalog::segment_state(segment);
            let place = self.place_of(segment);
            lines.push(format!(
                "  segment {}  {bar}  {:>5} rows  {state:<8}  {place}",
                segment.id, segment.rows
            ));
        }

        self.screen.draw(lines);
        Ok(segments)
    }

    /// The name of the process that serves a segment.
    fn place_of(&self, segment: &pb::Segment) -> &str {
        match self.routes.segments().find(|route| route.segment == segment.id) {
            Some(route) => self
                .nodes
                .iter()
                .find(|it| route.nodes.contains(&it.participant))
                .map_or(NOBODY, |it| &it.name),
            None => self.routes.channels().get(segment.channel as usize).map_or(NOBODY, owner),
        }
    }

    /// Stops a writer and a query node without a word. Returns how long it takes until others do their work.
    async fn kill_processes(&mut self, victims: &[AbortHandle]) -> Result<Duration, Failure> {
        self.screen.say(&format!("killing {} and {}", VICTIMS[0], VICTIMS[1]));
        victims.iter().for_each(AbortHandle::abort);
        let killed = Instant::now();

        loop {
            let segments = self.look().await?;
            let places = segments.iter().map(|segment| self.place_of(segment));
            let mut all = places.chain(self.routes.channels().iter().map(owner));
            if all.all(|name| name != NOBODY && !VICTIMS.contains(&name)) {
                self.screen.say("every channel has an owner again, and every segment a place");
                return Ok(killed.elapsed());
            }

            if killed.elapsed() > STEP_TIMEOUT {
                return Err(Failure::refused(format!(
                    "waited {STEP_TIMEOUT:?} in vain for their work to move"
                )));
            }
            sleep(LOOK).await;
        }
    }

    async fn watch_for(&mut self, time: Duration) -> Result<(), Failure> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.look().await?;
            sleep(LOOK).await;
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
            self.look().await?;
        }

        self.screen.say("all proxies write again");
        Ok(())
    }

    /// On a busy machine the proxies need longer to fill the segments that the checks ask for.
    async fn until_enough_are_full(&mut self) -> Result<(), Failure> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        let is_full = |segment: &&pb::Segment| segment.state() != pb::SegmentState::Growing;

        while self.look().await?.iter().filter(is_full).count() < checks::FLUSHED_MIN {
            if Instant::now() > deadline {
                return Err(Failure::refused(format!("waited {STEP_TIMEOUT:?} in vain for full segments")));
            }
            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Waits until no segment is left that is sealed and not flushed.
    async fn until_flushed(&mut self) -> Result<Vec<pb::Segment>, Failure> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let segments = self.look().await?;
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
            sleep(LOOK).await;
        }
    }
}
