//! How far a subtask is. Its worker sends the masters these fields, and beside them their text, for people and for older programs.

use core::fmt;

/// `binlog.000007:4711, lag 3 s`, or `binlog.000007:4, loaded 1200 of 50000 rows, 400 rows/s, 122 s left`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The position that the target has; empty before the first snapshot.
    pub position: String,
    /// `None`: no rows are being loaded.
    pub load: Option<Load>,
    /// By how many seconds the target is behind the source, once it follows the log.
    pub lag: Option<u64>,
    /// The ids of the transactions that the target has, if the source is followed by them.
    pub gtids: String,
}

/// How far a load is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The rows that are written.
    pub rows: u64,
    /// The source's estimate of all rows.
    pub total: u64,
    /// Rows a second.
    pub rate: u64,
}

impl Load {
    /// The seconds that are left at this rate.
    #[must_use]
    pub const fn seconds_left(&self) -> Option<u64> {
        self.total.saturating_sub(self.rows).checked_div(self.rate)
    }
}

impl Progress {
    /// Reads the position of a subtask whose worker sends only the text, as those of version 0.3.0 do. That of another worker than
    /// Quorate's is all `position`.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut progress = Self::default();
        let mut others = Vec::new();

        for part in text.split(", ") {
            let words = Vec::from_iter(part.split(' '));
            let numbers = Vec::from_iter(words.iter().filter_map(|word| word.parse::<u64>().ok()));

            match (&words[..], &numbers[..], &mut progress.load) {
                (["loaded", _, "of", _, "rows"], &[rows, total], load) => {
                    *load = Some(Load { rows, total, rate: 0 });
                }
                ([_, "rows/s"], &[rate], Some(load)) => load.rate = rate,
                ([_, "s", "left"], _, Some(_)) => {}
                (["lag", _, "s"], &[lag], _) => progress.lag = Some(lag),
                (["gtids", gtids], ..) => progress.gtids = (*gtids).to_owned(),
                _ => others.push(part),
            }
        }
        Self { position: others.join(", "), ..progress }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::from_iter((!self.position.is_empty()).then(|| self.position.clone()));

        if let Some(load) = self.load {
            parts.push(format!("loaded {} of {} rows, {} rows/s", load.rows, load.total, load.rate));
            parts.extend(load.seconds_left().map(|seconds| format!("{seconds} s left")));
        }
        parts.extend(self.lag.map(|lag| format!("lag {lag} s")));
        // Last, because a long position is cut short.
        parts.extend((!self.gtids.is_empty()).then(|| format!("gtids {}", self.gtids)));

        formatter.write_str(&parts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_reads_as_it_was_written() {
        for text in [
            "binlog.000007:4, loaded 1200 of 50000 rows, 400 rows/s, 122 s left",
            "loaded 0 of 0 rows, 0 rows/s",
            "binlog.000007:4711, lag 3 s, gtids 0-1-5,1-1-2",
            "12 of 400, or so",
        ] {
            assert_eq!(Progress::parse(text).to_string(), text);
        }

        let progress = Progress::parse("log:7, lag 3 s");
        assert_eq!((progress.position.as_str(), progress.lag), ("log:7", Some(3)));
    }
}
