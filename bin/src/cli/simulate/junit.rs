//! A report for CI: one test case for each expectation.

use super::{report::Report, text};
use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};

const NAME: &str = "quorate simulate";

pub(super) fn of(report: &Report<'_>) -> String {
    let mut suite = TestSuite::new(NAME);

    for verdict in &report.verdicts {
        let mut status = TestCaseStatus::success();
        if let Some(miss) = &verdict.miss {
            status = TestCaseStatus::non_success(NonSuccessKind::Failure);
            status.set_message(miss.as_str()).set_description(text::of(report, None));
        }

        let mut case = TestCase::new(verdict.expected.as_str(), status);
        case.set_classname(NAME);
        suite.add_test_case(case);
    }

    quick_junit::Report::new(NAME).add_test_suite(suite).to_string().expect("writing to memory cannot fail")
}
