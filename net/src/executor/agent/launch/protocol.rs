//! The messages between an agent and its guards. After a restart in place, a guard is of an older program than its agent: so
//! none may change.

use crate::executor::agent::machine::Order;
use quorate_core::{agent::ProcessEvent, limits, types::Time};
use quorate_proto::v1 as pb;
use std::time::Duration;

/// Orders are written to the guard's stdin.
impl Order {
    /// The size of every order. Writes this small to a pipe are atomic.
    pub(crate) const BYTES: usize = 9;

    pub(crate) fn encode(self) -> [u8; Self::BYTES] {
        let (tag, value) = match self {
            Self::Deadline(time) => (b'D', time.0),
            Self::Terminate => (b'T', 0),
            Self::Kill => (b'K', 0),
        };

        let mut bytes = [tag; Self::BYTES];
        bytes[1..].copy_from_slice(&value.to_le_bytes());
        bytes
    }

    /// `None`: not an order of this protocol.
    pub(crate) fn decode(bytes: [u8; Self::BYTES]) -> Option<Self> {
        let [tag, value @ ..] = bytes;
        match tag {
            b'D' => Some(Self::Deadline(Time(u64::from_le_bytes(value)))),
            b'T' => Some(Self::Terminate),
            b'K' => Some(Self::Kill),
            _ => None,
        }
    }
}

/// What a guard reports, one line each on its stdout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Report {
    /// The task runs: its first process, which leads a process group of its own.
    Started { process: i32 },
    /// The task could not be started: its command is missing, or cannot be run.
    NotStarted { message: String },
    /// The guard itself failed, whatever the command is.
    Unable { message: String },
    /// The first process ended by itself, and nothing of the task is left.
    Exited { code: i32 },
    /// A signal ended the first process, and nothing of the task is left.
    Signaled { signal: i32 },
}

impl Report {
    pub(crate) fn line(&self) -> String {
        match self {
            Self::Started { process } => format!("started {process}\n"),
            Self::NotStarted { message } => short("not-started", message),
            Self::Unable { message } => short("unable", message),
            Self::Exited { code } => format!("exited {code}\n"),
            Self::Signaled { signal } => format!("signaled {signal}\n"),
        }
    }

    /// `None`: not a report of this protocol.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let (word, rest) = line.trim_end_matches('\n').split_once(' ')?;
        let number = || rest.parse().ok();
        match word {
            "started" => Some(Self::Started { process: number()? }),
            "not-started" => Some(Self::NotStarted { message: rest.to_owned() }),
            "unable" => Some(Self::Unable { message: rest.to_owned() }),
            "exited" => Some(Self::Exited { code: number()? }),
            "signaled" => Some(Self::Signaled { signal: number()? }),
            _ => None,
        }
    }
}

pub(crate) fn event_of(report: Report) -> ProcessEvent {
    match report {
        Report::Started { .. } => ProcessEvent::Started,
        Report::Exited { code } => {
            ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code, message: String::new() }
        }
        Report::Signaled { signal } => {
            let message = format!("ended by signal {signal}");
            ProcessEvent::Ended { end: pb::AttemptEnd::Signaled, code: signal, message }
        }
        Report::NotStarted { message } => ProcessEvent::NotStarted { message },
        Report::Unable { message } => ProcessEvent::Unable { message },
    }
}

/// A report as one line of bounded length.
fn short(word: &str, message: &str) -> String {
    let mut line = format!("{word} {}", message.replace('\n', " "));
    while line.len() >= limits::GUARD_REPORT_BYTES {
        line.pop();
    }
    line + "\n"
}

/// The first argument of a guard: the deadline, and after a slash how many files the task may have open at a time, if that differs
/// from the guard's own limit. An agent that was started before an upgrade passes the deadline alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) deadline: Time,
    pub(crate) files: Option<u64>,
    pub(crate) mode: Mode,
}

/// What a command shares with the process that has started its guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Nothing: it is a task of an executor.
    Task,
    /// Written as `@` in front. It has the guard's stdout, so reports leave on stdin, which is a socket.
    Attached,
    /// Written as `MILLISECONDS+` in front. It also keeps the terminal and the right to use `sudo`, and its stdin comes over that
    /// socket. What outlives its first process has this time to end by itself, and as much again after SIGTERM.
    Transparent(Duration),
}

impl Terms {
    pub(crate) fn text(self) -> String {
        let files = self.files.map(|files| format!("/{files}")).unwrap_or_default();
        let mode = match self.mode {
            Mode::Task => String::new(),
            Mode::Attached => "@".to_owned(),
            Mode::Transparent(grace) => format!("{}+", grace.as_millis()),
        };
        format!("{mode}{}{files}", self.deadline.0)
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (mode, text) = match (text.strip_prefix('@'), text.split_once('+')) {
            (Some(rest), _) => (Mode::Attached, rest),
            (None, Some((grace, rest))) => {
                (Mode::Transparent(Duration::from_millis(grace.parse().ok()?)), rest)
            }
            (None, None) => (Mode::Task, text),
        };
        let (deadline, files) = match text.split_once('/') {
            Some((deadline, files)) => (deadline, Some(files.parse().ok()?)),
            None => (text, None),
        };
        Some(Self { deadline: Time(deadline.parse().ok()?), files, mode })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_and_reports_are_decoded_as_they_were_encoded() {
        for order in [Order::Deadline(Time(u64::MAX - 3)), Order::Terminate, Order::Kill] {
            assert_eq!(Order::decode(order.encode()), Some(order));
        }
        assert_eq!(Order::decode([0; Order::BYTES]), None);

        let reports = [
            Report::Started { process: 7 },
            Report::NotStarted { message: "no such file".into() },
            Report::Unable { message: "no memory".into() },
            Report::Exited { code: 3 },
            Report::Signaled { signal: 9 },
        ];
        for report in reports {
            assert_eq!(Report::parse(&report.line()), Some(report));
        }
        for line in ["", "exited", "exited x", "gone 3"] {
            assert_eq!(Report::parse(line), None, "{line}");
        }
    }

    #[test]
    fn terms_are_parsed_as_they_were_written() {
        for terms in [
            Terms { deadline: Time(7), files: None, mode: Mode::Attached },
            Terms { deadline: Time(7), files: None, mode: Mode::Transparent(Duration::from_secs(2)) },
            Terms { deadline: Time(8), files: Some(1_024), mode: Mode::Task },
        ] {
            assert_eq!(Terms::parse(&terms.text()), Some(terms));
        }
        for text in ["", "soon", "7/", "/7", "7/many"] {
            assert_eq!(Terms::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_report_is_one_short_line() {
        let line = Report::NotStarted { message: "é\n".repeat(limits::GUARD_REPORT_BYTES) }.line();
        assert!(line.len() <= limits::GUARD_REPORT_BYTES);
        assert_eq!(line.matches('\n').count(), 1);
    }
}
