"""Generates docs/reference/metrics.md from what the masters of a cluster serve, and checks it against the source."""

import dataclasses
import re

from masters import Secured
from members import wait_until
from pages import page, table
from programs import ROOT

SOURCES = ROOT / "net/src/master/services/metrics"
# The subjects in the order of the page, each with a pattern for the names of its metrics. The first match counts.
SUBJECTS = {
    "Raft and membership": r"_leader|_learner|_proposals_|quorate_(serving|term|voters|follower_|alarms|events)",
    "Disk": r"_disk_|quorate_(log_bytes|damaged_files|backup_)",
    "Requests": r"grpc_server_|quorate_(request|refusals|loop_inputs|sessions)",
    "Keys, watches and leases": r"_mvcc_|_quota_backend_|quorate_leases",
    "Jobs and executors": r"quorate_(jobs|tasks|service|schedules|executors|slots)",
    "Vector databases": r"quorate_(collections|segments|participants|tick_)",
    "Data migration": r"quorate_(migration_|sources|workers)",
    "Applications": r"quorate_application_",
    "Network and client limits": r"etcd_network_|quorate_(client_|limit_|connection_)",
    "Security": r"quorate_(auth_|wrong_passwords|certificate_|executor_certificate_|tls_)",
    "Process and versions": r"process_|_version|etcd_server_id|quorate_feature_level",
}
# These labels have a fixed set of values, which the page lists.
ENUMERATED = {"code", "event", "health", "kind", "limit", "of", "port", "state"}

INTRODUCTION = """
# Metrics

This page lists every metric that a master serves at `/metrics`. Executors and migration workers have no metrics
endpoint, because the masters report on them. [Metrics, alerts and traces](../operations/monitoring.md) explains how to
set up Prometheus, and which metrics to watch first.

* Counters start at zero when a master starts.
* Histograms have `_bucket`, `_sum` and `_count` series. Their buckets range from 0.25 ms to about 8 s.
* Every master reports the metrics that describe the whole cluster, such as `quorate_jobs`. Aggregate them with `max`,
  not with `sum`. For a metric that is marked "leader only", followers report 0 or no series.
* A metric with labels has series only for objects that exist. For example, the certificate metrics appear only if
  TLS is enabled.
* The `To`, `From` and `Remote` labels hold a member id in hexadecimal, as in etcd. The `node` label is decimal.
"""


@dataclasses.dataclass
class Metric:
    help: str
    kind: str = ""
    has_series: bool = False
    # The values of each label.
    labels: dict[str, set[str]] = dataclasses.field(default_factory=dict)


def scrape(cluster: Secured) -> dict[str, Metric]:
    metrics: dict[str, Metric] = {}
    for master in cluster.masters:
        for line in master.probes.request("/metrics")[1].splitlines():
            if found := re.fullmatch(r"# HELP (\w+) (.*)", line):
                metric = metrics.setdefault(found[1], Metric(found[2]))
            elif line.startswith("# TYPE "):
                metric.kind = line.split()[-1]
            elif not line.startswith("#"):
                metric.has_series = True
                for label, value in re.findall(r'\b(?!le=)(\w+)="([^"]*)"', line):
                    metric.labels.setdefault(label, set()).add(value)
    return metrics


def complete_scrape(cluster: Secured) -> dict[str, Metric]:
    """Brings about the states in which the optional metrics appear, and waits for every metric in the source."""
    source = "".join(path.read_text() for path in SOURCES.glob("*.rs"))
    declared = set(re.findall(r'\.(?:gauges?|counters?|register)\(\s*"(\w+)"', source))

    cluster.quorate("kv", "limits", "--quota", "1GiB")
    cluster.quorate("job", "submit", "--type", "service", "--", "true")

    def missing() -> set[str]:
        return declared ^ {name for name, metric in scrape(cluster).items() if metric.has_series}

    try:
        wait_until("series of every metric", lambda: not missing())
    except AssertionError as error:
        error.add_note(f"make these metrics appear in {__file__}: {sorted(missing())}")
        raise
    return scrape(cluster)


def row(name: str, metric: Metric) -> list[str]:
    description = metric.help
    for label in sorted(ENUMERATED.intersection(metric.labels)):
        description += f" Values of `{label}`: {', '.join(f'`{it}`' for it in sorted(metric.labels[label]))}."

    suffix = "_total" if metric.kind == "counter" else ""
    return [f"`{name}{suffix}`", metric.kind, ", ".join(f"`{it}`" for it in sorted(metric.labels)), description]


def generate(cluster: Secured) -> str:
    metrics = complete_scrape(cluster)

    blocks = [INTRODUCTION]
    for subject, pattern in SUBJECTS.items():
        rows = [row(name, metrics.pop(name)) for name in sorted(metrics) if re.search(pattern, name)]
        blocks += [f"## {subject}", table(["Metric", "Type", "Labels", "Description"], rows)]
    assert not metrics, f"add {sorted(metrics)} to SUBJECTS in {__file__}"

    return page("the metrics of a running cluster", blocks)
