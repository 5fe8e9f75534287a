//! Compares what the cluster says of its segments with the rows in the log.

use super::log::Log;
use crate::cli::demo::summary::{Check, Summary, ms};
use quorate_proto::v1 as pb;
use serde_json::json;
use std::time::{Duration, Instant};

/// Every proxy must go on within this time after the leader was killed.
const OUTAGE_MAX: Duration = Duration::from_secs(3);
/// Segments that must have been filled, sealed and flushed.
pub(super) const FLUSHED_MIN: usize = 3;

/// What the demo observed.
#[derive(Debug)]
pub(super) struct Facts {
    pub(super) collection: pb::Collection,
    /// The segments, as the cluster lists them at the end.
    pub(super) segments: Vec<pb::Segment>,
    /// The leader that was killed, and when.
    pub(super) leader: String,
    pub(super) killed: Instant,
    pub(super) proxies: usize,
    /// How long after a writer and a query node were stopped every channel had an owner and every segment a place again.
    pub(super) moved: Duration,
    /// The segments in the routes at the end: those of query nodes, and those of writers.
    pub(super) routed: Vec<u64>,
}

/// How long after `moment` the last proxy completed a write that it had begun since. `None`: some proxy has not yet.
pub(super) fn outage(log: &Log, moment: Instant, proxies: usize) -> Option<Duration> {
    let first = |proxy| {
        let own = log.writes.iter().filter(|write| write.proxy == proxy && write.began >= moment);
        own.map(|write| write.ended).min()
    };
    let all: Option<Vec<Instant>> = (0..proxies).map(first).collect();
    all?.into_iter().max().map(|last| last.duration_since(moment))
}

pub(super) fn summary(facts: &Facts, log: &Log, seconds: f64) -> Summary {
    let rows = log.rows();
    let all: u64 = rows.values().sum();
    let limit = facts.collection.segment_rows;
    let over: Vec<_> = rows.iter().filter(|(_, rows)| **rows > limit).collect();
    let flushed: Vec<_> =
        facts.segments.iter().filter(|segment| segment.state() == pb::SegmentState::Flushed).collect();
    let wrong: Vec<_> = flushed
        .iter()
        .filter(|segment| rows.get(&segment.id) != Some(&segment.rows))
        .map(|segment| (segment.id, segment.rows, rows.get(&segment.id)))
        .collect();
    let is_routed_once = |id: &&u64| facts.routed.iter().filter(|routed| routed == id).count() == 1;
    let unrouted: Vec<_> = rows.keys().filter(|id| !is_routed_once(id)).collect();
    let outage = outage(log, facts.killed, facts.proxies);

    let more = |list: String, empty: bool| if empty { String::new() } else { format!(": {list}") };
    let check = |name, ok, text| Check { name, ok, text };
    let checks = vec![
        check(
            "never_over_full",
            over.is_empty() && all > 0,
            format!(
                "no segment got more than {limit} rows ({all} rows in {} segments){}",
                rows.len(),
                more(format!("{over:?}"), over.is_empty())
            ),
        ),
        check(
            "no_row_late",
            log.late.is_empty(),
            format!(
                "no row came to a segment that was being flushed{}",
                more(log.late.join("; "), log.late.is_empty())
            ),
        ),
        check(
            "nothing_behind_a_tick",
            log.behind.is_empty() && log.ticks > 0,
            format!(
                "{} ticks came in order, and no row behind one{}",
                log.ticks,
                more(log.behind.join("; "), log.behind.is_empty())
            ),
        ),
        check(
            "flushed",
            flushed.len() >= FLUSHED_MIN && wrong.is_empty(),
            format!(
                "{} segments were filled, sealed and flushed, each with the rows that were written{}",
                flushed.len(),
                more(format!("{wrong:?}"), wrong.is_empty())
            ),
        ),
        check(
            "routed_once",
            unrouted.is_empty(),
            format!(
                "each segment has one route; the work of a dead writer and query node had moved after {} ms{}",
                ms(facts.moved),
                more(format!("{unrouted:?}"), unrouted.is_empty())
            ),
        ),
        check(
            "proxies_went_on",
            outage.is_some_and(|outage| outage <= OUTAGE_MAX),
            format!(
                "{} proxies went on {} after {} was killed (limit {} ms)",
                facts.proxies,
                outage.map_or("never".to_owned(), |outage| format!("{} ms", ms(outage))),
                facts.leader,
                ms(OUTAGE_MAX)
            ),
        ),
    ];

    let figures = json!({
        "rows": all,
        "rows_unused": log.unused,
        "segments": facts.segments.len(),
        "flushed": flushed.len(),
        "leader_outage_ms": outage.map(ms),
        "seconds": (seconds * 1000.0).round() / 1000.0,
    });
    Summary { checks, figures }
}
