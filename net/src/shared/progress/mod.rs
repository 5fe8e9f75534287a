//! How far the subtasks of a migration are, whichever version their workers have.

mod compat;

use quorate_proto::{v1 as pb, v2};

/// How far a subtask in a list of sources is. `tail` is that of the list's reply. `None`: no worker has said it.
///
/// A worker of version 0.3.0 or older sends only a text, which is read here. Such a worker takes no orders.
#[must_use]
pub fn of_subtask(subtask: &pb::Subtask, tail: &v2::ReplyTail) -> Option<v2::Progress> {
    let typed = tail.progress.iter().find(|it| it.source == subtask.source && it.task == subtask.task);
    typed.cloned().or_else(|| compat::progress(&subtask.source, &subtask.task, subtask.observed.as_ref()?))
}

/// Like [`of_subtask`], for a report that a leader holds.
pub(crate) fn of_report(report: &pb::UnitReport, typed: Option<&v2::Progress>) -> Option<v2::Progress> {
    typed.cloned().or_else(|| compat::progress(&report.source, &report.task, report.observed.as_ref()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subtask(position: &str, error: &str) -> pb::Subtask {
        let observed = pb::Observed { position: position.into(), error: error.into(), ..Default::default() };
        pb::Subtask { source: "s".into(), task: "t".into(), observed: Some(observed), ..Default::default() }
    }

    #[test]
    fn the_texts_of_an_older_worker_are_read() {
        let read = |position, error| of_subtask(&subtask(position, error), &v2::ReplyTail::default());

        let stuck =
            read("log:7, lag 3 s, gtids 0-1-5", "it cannot be copied; `quorate task skip` leaves it out")
                .unwrap();
        assert_eq!((stuck.source.as_str(), stuck.task.as_str()), ("s", "t"));
        assert_eq!(
            (stuck.position.as_str(), stuck.gtids.as_str(), stuck.lag_seconds),
            ("log:7", "0-1-5", Some(3))
        );
        assert!(stuck.can_be_skipped && !stuck.takes_orders);

        let loading = read("log:4, loaded 12 of 50 rows, 4 rows/s, 9 s left", "the disk is full").unwrap();
        assert_eq!(loading.load.map(|load| (load.rows, load.total, load.rate)), Some((12, 50, 4)));
        assert!(!loading.can_be_skipped);

        assert_eq!(read("", ""), None);
    }

    #[test]
    fn no_text_is_read_if_the_worker_has_sent_fields() {
        let progress_of = |task: &str| {
            let mut progress = v2::Progress::default();
            progress.source = "s".into();
            progress.task = task.into();
            progress
        };
        let mut tail = v2::ReplyTail::default();
        tail.progress = vec![progress_of("another"), progress_of("t")];

        let subtask = subtask("log:7, lag 3 s", "`quorate task skip` leaves it out");
        assert_eq!(of_subtask(&subtask, &tail), Some(progress_of("t")));
    }
}
