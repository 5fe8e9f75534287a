//! Reads what the tasks' processes wrote themselves, to compare it with the cluster's records.

use rustix::process::{Pid, test_kill_process};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    time::Instant,
};

/// The script of each task. It reports its start, its progress and its end in a file that all tasks share.
pub(super) const SCRIPT: &str = r#"
say() { echo "$1 $QUORATE_TASK $QUORATE_EPOCH $$" >> "$DEMO_FILE"; }
say start
step=0
while [ "$step" -lt "$DEMO_STEPS" ]; do
  step=$((step + 1))
  echo "task $QUORATE_TASK, epoch $QUORATE_EPOCH: step $step of $DEMO_STEPS"
  sleep 0.2
  say tick
done
say end
"#;

/// The kind of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The attempt has started.
    Start,
    /// The attempt still runs.
    Tick,
    /// The attempt is done.
    End,
}

/// One line of the shared file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Line {
    pub(super) kind: Kind,
    pub(super) task: u32,
    pub(super) epoch: u64,
    /// The id of the task's first process.
    pub(super) process: i32,
    /// When this process saw the line.
    pub(super) seen: Instant,
}

/// The content of the shared file, as far as it was read.
#[derive(Debug)]
pub(super) struct TaskLog {
    path: PathBuf,
    offset: u64,
    /// The start of a line whose end has not been written yet.
    rest: Vec<u8>,
    /// The lines in the order in which they were written.
    pub(super) lines: Vec<Line>,
    /// Lines that are not in the script's format.
    pub(super) strange: Vec<String>,
}

impl TaskLog {
    /// `path`: the file, which need not exist yet.
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), offset: 0, rest: Vec::new(), lines: Vec::new(), strange: Vec::new() }
    }

    /// Where the file is.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads new lines.
    pub(super) fn read(&mut self) {
        // Either no task has written yet, or the next call reads the file.
        let Ok(mut file) = File::open(&self.path) else { return };
        let mut bytes = Vec::new();
        if file.seek(SeekFrom::Start(self.offset)).is_err() || file.read_to_end(&mut bytes).is_err() {
            return;
        }

        self.offset += bytes.len() as u64;
        self.rest.extend(bytes);

        let Some(end) = self.rest.iter().rposition(|byte| *byte == b'\n') else { return };
        let whole: Vec<u8> = self.rest.drain(..=end).collect();
        self.take(&String::from_utf8_lossy(&whole), Instant::now());
    }

    /// Parses whole lines, and adds them to the log.
    pub(super) fn take(&mut self, text: &str, seen: Instant) {
        for line in text.lines() {
            match parse(line, seen) {
                Some(line) => self.lines.push(line),
                None => self.strange.push(line.to_owned()),
            }
        }
    }

    /// When this task was first seen to start with an epoch above `epoch`.
    pub(super) fn started_after(&self, task: u32, epoch: u64) -> Option<Instant> {
        let mut lines = self.lines.iter();
        lines
            .find(|line| line.kind == Kind::Start && line.task == task && line.epoch > epoch)
            .map(|line| line.seen)
    }

    /// Whether the process of an attempt still exists.
    pub(super) fn lives(&self, task: u32, epoch: u64) -> bool {
        let mut lines = self.lines.iter().filter(|line| line.task == task && line.epoch == epoch);
        let process = lines.next().and_then(|line| Pid::from_raw(line.process));
        process.is_some_and(|process| test_kill_process(process).is_ok())
    }

    /// For each task the epochs at which it ended, in order.
    pub(super) fn ends(&self) -> BTreeMap<u32, Vec<u64>> {
        let mut ends: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for line in self.lines.iter().filter(|line| line.kind == Kind::End) {
            ends.entry(line.task).or_default().push(line.epoch);
        }
        ends
    }

    /// Lines of an attempt after a later attempt of the same task had started, and attempts that started twice.
    pub(super) fn overlaps(&self) -> Vec<String> {
        let mut newest: BTreeMap<u32, u64> = BTreeMap::new();
        let mut overlaps = Vec::new();
        for line in &self.lines {
            let known = newest.get(&line.task).copied().unwrap_or(0);
            let fresh = line.epoch > known;
            if (line.kind == Kind::Start) != fresh || line.epoch < known {
                let Line { kind, task, epoch, .. } = line;
                overlaps
                    .push(format!("task {task}: {kind:?} at epoch {epoch} after epoch {known} had begun"));
            }

            if fresh {
                newest.insert(line.task, line.epoch);
            }
        }
        overlaps
    }
}

fn parse(line: &str, seen: Instant) -> Option<Line> {
    let mut words = line.split(' ');
    let kind = match words.next()? {
        "start" => Kind::Start,
        "tick" => Kind::Tick,
        "end" => Kind::End,
        _ => return None,
    };

    let task = words.next()?.parse().ok()?;
    let epoch = words.next()?.parse().ok()?;
    let process = words.next()?.parse().ok().filter(|process| *process > 0)?;
    words.next().is_none().then_some(Line { kind, task, epoch, process, seen })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task_log(text: &str) -> TaskLog {
        let mut task_log = TaskLog::new(Path::new("unused"));
        task_log.take(text, Instant::now());
        task_log
    }

    #[test]
    fn attempts_one_after_the_other_do_not_overlap() {
        let task_log =
            task_log("start 0 1 9\ntick 0 1 9\nstart 1 2 8\nstart 0 3 7\ntick 0 3 7\nend 0 3 7\nend 1 2 8\n");
        assert!(task_log.overlaps().is_empty() && task_log.strange.is_empty());
        assert_eq!(task_log.ends(), BTreeMap::from([(0, vec![3]), (1, vec![2])]));
        assert!(task_log.started_after(0, 1).is_some() && task_log.started_after(1, 2).is_none());
    }

    #[test]
    fn an_older_attempt_that_still_runs_is_noticed() {
        assert_eq!(task_log("start 0 1 9\nstart 0 3 7\ntick 0 1 9\n").overlaps().len(), 1);
    }

    #[test]
    fn an_attempt_that_begins_twice_is_seen() {
        assert_eq!(task_log("start 0 1 9\nstart 0 1 7\n").overlaps().len(), 1);
        assert_eq!(task_log("start 0 3 9\nstart 0 1 7\n").overlaps().len(), 1);
        assert_eq!(task_log("tick 0 1 9\n").overlaps().len(), 1, "a life without a beginning");
    }

    #[test]
    fn lines_that_no_task_writes_are_reported() {
        for line in ["", "start", "start x 1 2", "stop 1 2 3", "end 1 2 3 4"] {
            assert_eq!(task_log(&format!("{line}\n")).strange.len(), 1, "{line}");
        }
    }
}
