"""Gives each alert rule an hour of made-up series with promtool: once just short of its threshold, and once beyond it."""

import pathlib
import re
import tempfile
from collections.abc import Iterator

import yaml
from members import run
from programs import DOCS

FILES = DOCS / "deploy/monitoring"
RULES = [rule for group in yaml.safe_load((FILES / "alerts.yml").read_text())["groups"] for rule in group["rules"]]
LEADS = "etcd_server_is_leader 1"
# A master that is cut off, and still reports a healthy service.
STALE = "etcd_server_is_leader instance='b' 0; quorate_service_tasks_healthy instance='b' 2"
# Two services, behind scrape targets that have a label `service` of their own.
RENAMED = "; ".join(
    f"quorate_service_tasks_{what} service='quorate',exported_service='{name}' {value}"
    for what, name, value in [("wanted", "a", 2), ("wanted", "b", 2), ("healthy", "a", 2), ("healthy", "b", "?")]
)
SYNCS = "etcd_disk_wal_fsync_duration_seconds_bucket"
# The alert, its series with ? for one value, a value that is fine, and one that is not. 0+5 grows by 5 in a minute; _ is no sample.
CASES = [
    ("NotScraped", "up ?", "1", "_"),
    ("MasterDown", "up ?", "1", "0"),
    ("NoMajority", "up ?", "1", "0"),
    ("NoMajority", "etcd_server_is_learner 0; quorate_voters ?", "1", "2"),
    ("NoLeader", "etcd_server_has_leader ?", "1", "0"),
    ("PeerUnreachable", "etcd_server_is_leader 1; etcd_network_active_peers Remote='2' ?", "1", "0"),
    ("LeaderChangesOften", "etcd_server_leader_changes_seen_total ?", "0+0.2", "0+0.4"),
    ("FollowerBehind", "quorate_follower_lag_entries ?", "10000", "10001"),
    ("FollowerStalled", "quorate_follower_lag_entries 1; quorate_follower_synced_index ?", "0+1", "7"),
    ("RequestsFail", "quorate_requests_total 0+100; etcd_server_proposals_failed_total ?", "0+4", "0+6"),
    ("StatesDiffer", "quorate_alarms kind='differs' ?", "0", "1"),
    ("NotServing", "quorate_serving ?", "1", "0"),
    ("OutOfSpace", "quorate_alarms kind='space' ?", "0", "1"),
    ("DiskNearlyFull", "quorate_disk_free_bytes ?", "3e9", "2e9"),
    ("DiskNearlyFull", "quorate_disk_used_bytes 81; quorate_disk_quota_bytes ?", "0", "100"),
    ("KeyQuotaReached", "quorate_alarms kind='quota' ?", "0", "1"),
    ("KeyQuotaNear", "etcd_server_quota_backend_bytes 100; etcd_mvcc_db_total_size_in_use_in_bytes ?", "79", "81"),
    ("SlowDisk", f"{SYNCS} le='0.128' ?; {SYNCS} le='0.512' 0+100; {SYNCS} le='+Inf' 0+100", "0+99", "0+95"),
    ("FileDamaged", "quorate_damaged_files_total ?", "0", "1"),
    ("BackupFailing", "quorate_backup_failing ?", "0", "1"),
    ("BackupOld", "quorate_backup_timestamp_seconds ?", str(-7 * 86400), str(-9 * 86400)),
    ("ExecutorsUnreachable", f"{LEADS}; quorate_executors_unreachable ?", "0", "1"),
    ("ExecutorsLost", "quorate_events_total event='executor_lost' ?", "0+0.1", "0+0.3"),
    ("ExecutorsSetAside", "quorate_executors_set_aside ?", "0", "1"),
    ("TasksWait", f"{LEADS}; quorate_tasks state='pending' 1; quorate_events_total event='task_placed' ?", "0+1", "7"),
    ("ServiceDown", f"{LEADS}; {STALE}; quorate_service_tasks_wanted 2; quorate_service_tasks_healthy ?", "1", "0"),
    ("ServiceDown", f"{LEADS}; {RENAMED}", "1", "0"),
    ("ServiceFailed", f"{LEADS}; quorate_services_failed ?", "0", "1"),
    ("ServiceDegraded", f"{LEADS}; quorate_service_tasks_wanted 2; quorate_service_tasks_healthy ?", "2", "1"),
    ("ScheduleFailing", "quorate_schedules_failing ?", "0", "1"),
    ("TickStuck", "quorate_tick_lag_seconds of='proxies' ?", "29", "30"),
    ("TickStuck", "quorate_tick_lag_seconds of='proxies' 0; quorate_tick_lag_seconds of='writers' ?", "29", "30"),
    ("SegmentsUnserved", "quorate_segments_unserved ?", "0", "1"),
    ("SegmentsLackCopies", "quorate_segments_lacking ?", "0", "1"),
    ("MigrationPaused", "quorate_migration_errors ?", "0", "1"),
    ("MigrationBehind", "quorate_migration_lag_seconds ?", "600", "601"),
    ("CertificateExpires", "quorate_certificate_expiry_timestamp_seconds ?", str(15 * 86400), str(13 * 86400)),
    ("ExecutorCertificateExpires", "quorate_executor_certificate_expiry_timestamp_seconds ?", "0", str(13 * 86400)),
    ("RenewalOverdue", f"{LEADS}; quorate_certificate_renewals_overdue ?", "0", "1"),
    ("CertificateNotLoaded", "quorate_certificate_reload_failed ?", "0", "1"),
    ("HandshakesFail", "quorate_tls_handshake_failures_total ?", "0+5", "0+7"),
    ("WrongPasswords", "quorate_wrong_passwords_total ?", "0+5", "0+7"),
    ("ClientsRefused", "quorate_limit_refusals_total ?", "7", "0+1"),
    ("FilesRunOut", "process_max_fds 1024; process_open_fds ?", "800", "900"),
    ("FilesRunOut", "process_max_fds 1024; quorate_client_connections ?", "200", "210"),
]


def labels(own: str) -> str:
    return own if "instance=" in own else f"instance='a', {own}"


def unit_test(alert: str, series: str, fires: bool) -> object:
    inputs = [
        {"series": f"{name}{{job='quorate', {labels(''.join(label))}}}", "values": f"{values}x60"}
        for name, *label, values in map(str.split, series.split(";"))
    ]
    firing = f"count(ALERTS{{alertname='Quorate{alert}', alertstate='firing'}}) or vector(0)"
    check = {"expr": firing, "eval_time": "1h", "exp_samples": [{"labels": "{}", "value": int(fires)}]}
    return {"name": series, "interval": "1m", "input_series": inputs, "promql_expr_test": [check]}


def suite(program: pathlib.Path, tools: pathlib.Path) -> Iterator[str]:
    assert {f"Quorate{case[0]}" for case in CASES} == {rule["alert"] for rule in RULES}, "each alert needs a case"
    tests = [unit_test(alert, series.replace("?", value), value == bad) for alert, series, fine, bad in CASES for value in (fine, bad)]
    with tempfile.NamedTemporaryFile("w") as file:
        yaml.safe_dump({"rule_files": [str(FILES / "alerts.yml")], "evaluation_interval": "10m", "tests": tests}, file)
        run(tools / "prometheus/usr/bin/promtool", "test", "rules", file.name)
    yield f"each of {len(RULES)} alerts fires beyond its threshold, and not before"

    for rule in RULES:
        advice = rule["annotations"]["description"]
        assert f"`{rule['alert'].removeprefix('Quorate')}`" in (DOCS / "operations/monitoring.md").read_text(), rule["alert"]
        for heading, page in re.findall(r'"([^"]+)" in docs/([\w/-]+\.md)', advice):
            assert f"# {heading}\n" in (DOCS / page).read_text(), advice
        for command in re.findall(r"`quorate ([^`]+)`", advice):
            run(program, *command.split(), "--help")
    yield "the commands and sections that their advice names exist"
