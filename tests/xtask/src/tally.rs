//! Counts tests from what their runners print.

use crate::stages::STAGES;

/// The last line of a step's process begins with this.
pub(crate) const PROCESSOR_SECONDS: &str = "seconds of a processor: ";
/// In the reason of an ignored test, this comes before the stage that runs it.
const RUN_BY: &str = ": cargo xtask ";

/// A test that did not run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Skip {
    pub(crate) test: String,
    pub(crate) reason: String,
}

impl Skip {
    /// The stage to which the test is left.
    pub(crate) fn stage(&self) -> Option<&str> {
        let (_, name) = self.reason.rsplit_once(RUN_BY)?;
        STAGES.iter().any(|stage| stage.step.name == name).then_some(name)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    pub(crate) skips: Vec<Skip>,
    /// The skips that the runners have counted, named or not.
    counted_skips: usize,
    pub(crate) processor_seconds: u64,
}

impl Tally {
    /// Takes one line of a step's output.
    pub(crate) fn read(&mut self, line: &str) {
        let is_of_pytest = line.starts_with("==") && line.ends_with("==") && line.contains(" in ");

        if line.starts_with("test result: ") || is_of_pytest {
            self.read_totals(line);
        } else if let Some((test, reason)) =
            line.strip_prefix("test ").and_then(|it| it.split_once(" ... ignored"))
        {
            let reason = reason.trim_start_matches(", ");
            self.skips.push(Skip { test: test.to_owned(), reason: reason.to_owned() });
        } else if let Some((test, reason)) = line.strip_prefix("SKIPPED ").and_then(|it| it.split_once(": "))
        {
            self.skips.push(Skip { test: test.to_owned(), reason: reason.to_owned() });
        } else if let Some(check) = line.strip_prefix("check ") {
            self.passed += usize::from(check.ends_with(" ... ok"));
            self.failed += usize::from(check.ends_with(" ... FAILED"));
        } else if let Some(seconds) = line.strip_prefix(PROCESSOR_SECONDS) {
            self.processor_seconds = seconds.parse().unwrap_or_default();
        }
    }

    /// Reads `12 passed; 0 failed; 1 ignored` of cargo, or `12 passed, 1 error in 3s` of pytest.
    fn read_totals(&mut self, line: &str) {
        let words: Vec<&str> = line.split([' ', ',', ';']).collect();

        for pair in words.windows(2) {
            let Ok(count) = pair[0].parse::<usize>() else { continue };
            match pair[1] {
                "passed" => self.passed += count,
                "failed" | "error" | "errors" => self.failed += count,
                "ignored" | "skipped" | "xfailed" => self.counted_skips += count,
                // Filtered out, measured, warnings.
                _ => {}
            }
        }
    }

    /// Why a stage has failed although its programs have succeeded. It may only skip what it leaves to another stage.
    pub(crate) fn broken_promise(&self, stage: &str) -> Option<String> {
        if let Some(skip) = self.skips.iter().find(|skip| skip.stage().is_none_or(|other| other == stage)) {
            return Some(format!("{} did not run: {}", skip.test, skip.reason));
        }
        if self.counted_skips > self.skips.len() {
            return Some(format!(
                "{} tests did not run, and are not named",
                self.counted_skips - self.skips.len()
            ));
        }
        (self.passed == 0).then(|| "no test ran".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE_IGNORED: &str = "test result: ok. 2 passed; 0 failed; 1 ignored; 0 measured; 7 filtered out";

    fn tally(lines: &[&str]) -> Tally {
        let mut tally = Tally::default();
        lines.iter().for_each(|line| tally.read(line));
        tally
    }

    #[test]
    fn tests_of_cargo_and_of_pytest_and_checks_are_counted() {
        let found = tally(&[
            "test result: FAILED. 12 passed; 1 failed; 0 ignored; 0 measured; 3 filtered out; finished in 1.50s",
            "======= 2 failed, 100 passed, 4 deselected, 1 error in 65.20s (0:01:05) =======",
            "check clippy ... ok",
            "check rustfmt ... FAILED",
            "the output of a test says that 5 passed",
            "seconds of a processor: 17",
        ]);

        assert_eq!((found.passed, found.failed, found.processor_seconds), (113, 5, 17));
    }

    #[test]
    fn a_stage_in_which_no_test_ran_fails() {
        let found = tally(&["test result: ok. 0 passed; 0 failed; 0 ignored; 0 measured; 115 filtered out"]);

        assert_eq!(found.broken_promise("e2e").unwrap(), "no test ran");
    }

    #[test]
    fn a_test_may_only_be_left_to_another_stage() {
        let left = tally(&["test cut ... ignored, needs root: cargo xtask system", ONE_IGNORED]);
        assert_eq!(left.broken_promise("unit"), None);
        assert!(left.broken_promise("system").unwrap().starts_with("cut did not run"));

        for lines in [
            ["test cut ... ignored", ONE_IGNORED],
            ["test cut ... ignored, slow: cargo xtask no-such-stage", ONE_IGNORED],
            ["", ONE_IGNORED],
            ["SKIPPED [1] jobs/test_files.py:7: no etcd", "==== 3 passed, 1 skipped in 1.00s ===="],
        ] {
            assert!(tally(&lines).broken_promise("unit").unwrap().contains("did not run"), "{lines:?}");
        }
    }
}
