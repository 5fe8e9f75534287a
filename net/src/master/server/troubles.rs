//! Logs the problems that a master shows in its status.

use super::scrub;
use crate::{
    master::driver::NodeHandle,
    shared::{
        limits::SAID_AFTER,
        problem_log::ProblemLog,
        rt::{Duration, Instant},
    },
};
use quorate_proto::v1::{self as pb, client_reply::Body as Reply, client_request::Body as Ask};
use std::collections::BTreeMap;

/// Logs when alarms last, and when they end. Runs until the node has stopped.
pub(super) async fn tell(node: NodeHandle) {
    let mut alarm_log = AlarmLog::default();
    while scrub::wait(&node, SAID_AFTER).await {
        let asked = node.request(pb::ClientRequest { body: Some(Ask::Status(pb::StatusRequest {})) }).await;
        let Ok(Some(Reply::Status(status))) = asked.map(|reply| reply.body) else { continue };

        let (lasting, over) = alarm_log.look(&status.alarms, Instant::now());
        for (what, duration) in lasting {
            tracing::warn!(alarm = %what, for_s = duration.as_secs(), "there is an alarm");
        }
        for (what, duration) in over {
            tracing::info!(alarm = %what, for_s = duration.as_secs(), "an alarm is over");
        }
    }
}

/// The present alarms, by their text.
#[derive(Debug, Default)]
struct AlarmLog(BTreeMap<String, ProblemLog>);

/// Alarms, each with how long it has lasted.
type Durations = Vec<(String, Duration)>;

impl AlarmLog {
    /// Returns what to log now: the alarms that last, and the alarms that are over.
    fn look(&mut self, alarms: &[String], now: Instant) -> (Durations, Durations) {
        let gone = self.0.extract_if(.., |what, _| !alarms.contains(what));
        let over =
            gone.filter_map(|(what, mut problem_log)| Some((what, problem_log.is_over(now)?))).collect();

        let known = |what: &String| Some((what.clone(), self.0.entry(what.clone()).or_default().is_so(now)?));
        (alarms.iter().filter_map(known).collect(), over)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_alarm_is_logged_once_and_so_is_its_end() {
        let mut alarm_log = AlarmLog::default();
        let start = Instant::now();
        let alarms = ["no majority".to_owned()];
        let mut heard = (0, 0);
        for second in 0..20 {
            let alarms = if second < 10 { &alarms[..] } else { &[] };
            let (lasting, over) = alarm_log.look(alarms, start + SAID_AFTER * second);
            heard = (heard.0 + lasting.len(), heard.1 + over.len());
        }
        assert_eq!(heard, (1, 1));
    }
}
