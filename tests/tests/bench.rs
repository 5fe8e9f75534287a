//! `quorate bench` reports the load that was requested, and removes its keys and jobs.

use quorate_tests::{Cli, Cluster, Directory, Options};
use serde_json::Value;
use std::fs;

const CLIENTS: u64 = 8;

fn number(report: &Value, name: &str) -> f64 {
    report[name].as_f64().unwrap_or_else(|| panic!("{name} is missing: {report:#}"))
}

fn bench(cli: &Cli, kind: &str, count: u64, more: &[&str]) -> Value {
    let (count_text, clients) = (count.to_string(), CLIENTS.to_string());
    let mut words = vec!["bench", kind, "--count", &count_text, "--clients", &clients];
    words.extend(["--connections", "2", "--warm-up", "50ms"]);
    words.extend(more);
    let report = cli.json(&words);
    let answers = number(&report, "answers") as u64;
    // Requests that were made during the warm-up may be answered after it.
    assert!((count..=count + CLIENTS).contains(&answers), "{report:#}");
    assert_eq!(report["errors"], Value::Object(serde_json::Map::default()), "{report:#}");
    let times = ["p50_ms", "p90_ms", "p99_ms", "p999_ms", "max_ms"].map(|name| number(&report, name));
    assert!(times.is_sorted() && times[0] > 0.0, "{report:#}");
    report
}

#[test]
fn a_benchmark_reports_the_work_of_each_master_and_removes_its_data() {
    let cluster = Cluster::start(Options::default());
    let cli = cluster.cli();
    let put = bench(&cli, "put", 400, &["--key-space", "20", "--value-size", "100"]);
    let masters = put["masters"].as_array().expect("all were asked");
    assert_eq!(masters.len(), cluster.ids().len(), "{put:#}");
    for master in masters {
        let entries = number(master, "entries_per_sync") * number(master, "syncs_per_second");
        assert!(entries > 0.0 && number(master, "bytes_per_second") > 100.0 * entries, "{put:#}");
        assert!(number(master, "cpu_us_per_answer") > 0.0, "{put:#}");
    }
    bench(&cli, "get", 400, &["--key-space", "20"]);
    bench(&cli, "submit", 50, &[]);
    cluster.wait_level();
    bench(&cli, "get", 100, &["--key-space", "20", "--api", "etcd"]);
    assert!(number(&bench(&cli, "txn", 400, &["--watchers", "2", "--leases", "3"]), "events") > 0.0);
    assert_eq!(cli.json(&["lease", "list"])["leases"], Value::Array(Vec::new()));
    assert!(cluster.keys("bench/").is_empty(), "keys are left");
    let jobs = cli.json(&["job", "list"]);
    assert!(jobs["jobs"].as_array().is_some_and(Vec::is_empty), "{jobs:#}");
}

#[test]
fn a_failover_benchmark_measures_the_outage_and_leaves_no_files() {
    let directory = Directory::new();
    let cli = Cli::alone().with("TMPDIR", &directory.path().to_string_lossy());
    for how in ["kill", "freeze"] {
        let report = cli.json(&["bench", "failover", "--rounds", "1", "--how", how]);
        let pauses = report["pauses_ms"].as_array().expect("it names all of them");
        assert_eq!((pauses.len(), report["how"].as_str()), (1, Some(how)), "{report:#}");
        let worst = number(&report, "worst_ms");
        assert!(worst > 0.0 && worst < 10_000.0, "{report:#}");
    }
    let left: Vec<_> = fs::read_dir(directory.path()).expect("it can be read").flatten().collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn a_fleet_keeps_its_tasks_through_failures_of_masters_and_replaces_those_of_a_lost_zone() {
    let directory = Directory::new();
    let cli = Cli::alone().with("TMPDIR", &directory.path().to_string_lossy());
    let report = cli.json(&["bench", "fleet", "--executors", "3", "--idle", "1s"]);

    let steps = report["steps"].as_array().expect("it has steps");
    let counts =
        Vec::from_iter(steps.iter().map(|it| [number(it, "registrations"), number(it, "task_starts")]));
    assert_eq!(counts, [[3., 0.], [0., 30.], [0., 0.], [0., 0.], [0., 0.], [0., 10.]], "{report:#}");
    let idle = &steps[2];
    assert!(number(idle, "leader_cores") > 0.0 && number(idle, "lease_margin_ms") > 0.0, "{report:#}");

    let left: Vec<_> = fs::read_dir(directory.path()).expect("it can be read").flatten().collect();
    assert!(left.is_empty(), "{left:?}");
}
