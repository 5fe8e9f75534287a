//! What the system says about this process.

use super::Page;
use crate::shared::{rt, serving::descriptors::descriptors};
use prometheus_client::metrics::counter::ConstCounter;

pub(super) fn describe(page: &mut Page) {
    // The second number is the resident set, in pages (`proc_pid_statm(5)`).
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: u64 = statm.split(' ').nth(1).and_then(|pages| pages.parse().ok()).unwrap_or(0);
    page.gauge(
        "process_resident_memory_bytes",
        "Resident memory size of the process",
        pages * rustix::param::page_size() as u64,
    );

    page.0.register(
        "process_cpu_seconds",
        "CPU time used by the process",
        ConstCounter::new(rt::processor_time().as_secs_f64()),
    );
    page.gauge(
        "process_open_fds",
        "Number of open file descriptors",
        std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count) as u64,
    );
    page.gauge("process_max_fds", "Maximum number of open file descriptors", descriptors());
}
