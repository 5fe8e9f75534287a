"""A real Prometheus scrapes three masters, with the files of docs/deploy/monitoring."""

import json
import pathlib
import re
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

import yaml
from alerts import FILES, RULES
from masters import Secured, secured
from members import Member, Running, b64, wait_until
from programs import DOCS

METRIC = r"\b(?:etcd|quorate|grpc_server|process)_\w+"
# These say something true about the machine of the test. alerts.py tries their thresholds.
OF_THE_MACHINE = {"SlowDisk", "DiskNearlyFull"}


def becomes(what: str, look: Callable[[], object], expected: object) -> None:
    try:
        wait_until(what, lambda: look() == expected)
    except AssertionError as error:
        error.add_note(f"found {look()}, expected {expected}")
        raise


class Prometheus:
    """The job `quorate` scrapes the client ports, and the job `probes` the ports of probes."""

    def __init__(self, cluster: Secured, tools: pathlib.Path) -> None:
        cluster.quorate("certs", "issue", cluster.certs, "prometheus")
        cluster.quorate("user", "add", "prometheus", "--no-password")
        config = yaml.safe_load((FILES / "prometheus.yml").read_text())
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "500ms"}
        (job,) = config["scrape_configs"]
        job["static_configs"] = [{"targets": [master.client for master in cluster.masters]}]
        probes = [f"127.0.0.1:{master.probes.port}" for master in cluster.masters]
        config["scrape_configs"].append({"job_name": "probes", "static_configs": [{"targets": probes}]})
        (cluster.place / "prometheus.yml").write_text(yaml.safe_dump(config))
        # The rules of services count seconds for minutes, so that they fire and end within the test.
        rules = [
            yaml.safe_load(re.sub(r"(\d+)m\b", lambda minutes: f"{2 * int(minutes[1])}s", yaml.safe_dump(rule)))
            if rule["alert"].startswith("QuorateService") else rule
            for rule in RULES
        ]
        (cluster.place / "alerts.yml").write_text(yaml.safe_dump({"groups": [{"name": "quorate", "rules": rules}]}))
        self.web = Member("prometheus")
        running = Running(
            *(tools / "prometheus/usr/bin/prometheus", "--config.file", cluster.place / "prometheus.yml"),
            *("--storage.tsdb.path", cluster.place / "series", "--web.listen-address", f"127.0.0.1:{self.web.port}"),
        )
        cluster.enter_context(running).says("Server is ready to receive web requests")

    def get(self, path: str, **parameters: str) -> Any:
        status, text = self.web.request(f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        assert status == 200, f"{parameters}: {text}"
        return json.loads(text)["data"]

    def series(self, query: str) -> list[Any]:
        """Those that have a number."""
        query = query.replace("$job", "quorate").replace("$__rate_interval", "5m")
        return [series for series in self.get("query", query=query)["result"] if series["value"][1] != "NaN"]

    def gives(self, query: str, *values: float) -> None:
        becomes(query, lambda: sorted(float(series["value"][1]) for series in self.series(query)), list(values))

    def alerts(self) -> set[str]:
        """Pending or firing."""
        rules = [rule for group in self.get("rules")["groups"] for rule in group["rules"]]
        assert len(rules) == len(RULES)
        for rule in rules:
            assert rule["health"] == "ok" and "error expanding" not in str(rule["alerts"]), rule
        return {rule["name"].removeprefix("Quorate") for rule in rules if rule["alerts"]} - OF_THE_MACHINE


def visit(cluster: Secured, name: str) -> None:
    """Puts a name wherever a user can choose one."""
    cluster.quorate("user", "add", name, stdin="a long secret\n")
    cluster.call("/v1/jobs/submit", id=name, specification={"type": "JOB_TYPE_BATCH", "argv": ["echo", name]})
    cluster.call("/v3/kv/put", key=b64(name), value=b64(name))
    assert cluster.request("/v1/jobs/delete", {"id": name}, Authorization=f"Basic {b64(f'{name}:a long secret')}")[0] == 403
    for path in (f"/{name}", f"/v1/jobs/{name}", f"/v3/{name}"):
        assert cluster.request(path, {})[0] == 404
    cluster.request(f"/{name}.Service/{name}", {}, **{"Content-Type": "application/grpc"})


def labels_are_bounded(cluster: Secured) -> int:
    def series() -> set[str]:
        lines = [line for master in cluster.masters for line in master.probes.request("/metrics")[1].splitlines()]
        assert not [line for line in lines if "visitor" in line]
        # How a stream ends depends on when its client goes. gRPC has 17 codes.
        return {re.sub(r'grpc_code="[A-Za-z]+"', "", line.rsplit(" ", 1)[0]) for line in lines if not line.startswith("#")}

    before = series()
    for number in range(1, 5):
        visit(cluster, f"visitor{number}")
    assert series() <= before, series() - before
    return len(before)


def figures_are_true(cluster: Secured, prometheus: Prometheus) -> None:
    cluster.quorate("job", "submit", "--type", "service", "--tasks", 3, "--", "sleep", "infinity")
    cluster.call("/v3/lease/grant", TTL=3600)
    cluster.call("/v3/kv/deleterange", key=b64("visitor0"))
    for metric, label, value in [
        ("quorate_voters", "", 3),
        ("quorate_executors", "", 1),
        ("quorate_slots", "", 4),
        ("quorate_slots_used", "", 3),
        ("quorate_jobs", "state='finished'", 5),
        ("quorate_jobs", "state='running'", 1),
        ("quorate_tasks", "state='online'", 3),
        ("quorate_tasks", "state='pending'", 0),
        ("quorate_events_total", "event='task_placed'", 8),
        ("quorate_leases", "", 1),
        ("etcd_debugging_mvcc_keys_total", "", 4),
        ("etcd_server_quota_backend_bytes", "", 2**30),
    ]:
        prometheus.gives(f"{metric}{{job='quorate', {label}}}", value, value, value)
    prometheus.gives("etcd_server_is_leader{job='quorate'}", 0, 0, 1)
    prometheus.gives("grpc_server_handled_total{job='quorate', grpc_code='PermissionDenied'}", 5)
    prometheus.gives("round((min(quorate_certificate_expiry_timestamp_seconds) - time()) / 86400)", 365)


def families_are_described(prometheus: Prometheus) -> int:
    families, page = prometheus.get("metadata"), (DOCS / "operations/monitoring.md").read_text()
    for name in prometheus.get("label/__name__/values"):
        if not re.match("up$|scrape_|ALERTS", name):
            (family,) = families.get(name) or families[re.sub("_(total|bucket|sum|count)$", "", name)]
            assert family["help"].strip(".") and family["type"] != "unknown", name
    unknown = {name for name in re.findall(METRIC, page) if name not in families and name.removesuffix("_total") not in families}
    assert not unknown, f"docs/operations/monitoring.md names {unknown}"
    return len(families)


def queries_find_series(prometheus: Prometheus) -> int:
    dashboard = json.loads((FILES / "grafana.json").read_text())
    targets = [target for panel in dashboard["panels"] if panel["type"] != "row" for target in panel["targets"]]
    for target in targets:
        for series in wait_until(target["expr"], lambda: prometheus.series(target["expr"])):
            assert set(re.findall(r"{{(\w+)}}", target["legendFormat"])) <= set(series["metric"]), (target, series)
    # A rule with a wrong name or label is silent, as on a healthy cluster. So each of its selectors is tried alone.
    queries = [it["expr"] for it in targets + RULES] + [it["query"] for it in dashboard["templating"]["list"]]
    for selector in set(re.findall(rf"\w+{{.*?}}|{METRIC}", " ".join(queries))):
        wait_until(selector, lambda: prometheus.series(selector))
    return len(targets)


def troubles_of_collections(cluster: Secured, prometheus: Prometheus) -> Iterator[str]:
    # A participant that is removed counts until its lease has ended.
    proxy = cluster.call("/v2/participants/join", role="PARTICIPANT_ROLE_PROXY", name="hung", ttl_ms=10_000)["id"]

    def lag_reaches(seconds: int) -> bool:
        """Meanwhile the proxy keeps its lease, and its tick stands still."""
        cluster.call("/v2/participants/heartbeat", participant=proxy)
        return bool(prometheus.series(f"quorate_tick_lag_seconds{{job='quorate', of='proxies'}} >= {seconds}"))

    wait_until("a stuck tick", lambda: lag_reaches(30), pause=1)
    becomes("alerts", prometheus.alerts, {"TickStuck"})
    prometheus.gives("quorate_tick_lag_seconds{job='quorate', of='writers'}", 0, 0, 0)
    cluster.quorate("participant", "remove", proxy)
    becomes("alerts", prometheus.alerts, set())
    yield "a proxy that hangs gives an alert, until it is removed"

    cluster.quorate("collection", "create", "photos", "--field", "id:int64:key")
    place = {"collection": cluster.call("/v1/collections/get", name="photos")["id"]}
    (room,) = cluster.call("/v1/segments/assign", demands=[{**place, "rows": 1}])["assignments"][0]["rooms"]
    cluster.quorate("segment", "seal", "photos")

    def report(**more: object) -> Any:
        now = cluster.call("/v1/timestamps/allocate", count=1)["first"]
        return cluster.call("/v1/segments/report", **place, read_below=now, segments=[room], **more)

    wait_until("the order to flush", lambda: report()["flush"])
    report(flushed=[room["segment"]])
    cluster.quorate("collection", "load", "photos")
    prometheus.gives("quorate_segments_lacking{job='quorate'}", 1, 1, 1)
    becomes("alerts", prometheus.alerts, {"SegmentsLackCopies", "SegmentsUnserved"})
    assert "segments-unserved" in [it["kind"] for it in cluster.call("/v2/doctor/examine")["findings"]]

    cluster.quorate("segment", "delete", room["segment"])
    prometheus.gives("quorate_segments_garbage{job='quorate'}", 1, 1, 1)
    cluster.quorate("segment", "forget", room["segment"])
    prometheus.gives("quorate_segments_garbage{job='quorate'}", 0, 0, 0)
    becomes("alerts", prometheus.alerts, set())
    yield "a segment without a query node gives an alert; once it is deleted, it counts as garbage"


def troubles(cluster: Secured, prometheus: Prometheus) -> Iterator[str]:
    becomes("alerts", prometheus.alerts, set())
    yield "a healthy cluster has no alert"

    yield from troubles_of_collections(cluster, prometheus)

    cluster.quorate("job", "submit", "--id", "crashes", "--type", "service", "--", "false")
    prometheus.gives("ALERTS{alertname='QuorateServiceDown', alertstate='firing', service='crashes'}", 1)
    cluster.quorate("job", "cancel", "crashes")
    becomes("alerts", prometheus.alerts, set())
    yield "a service in a crash loop fires an alert with its name"

    first, second, _leader = sorted(cluster.masters, key=lambda master: master.probes.metric("etcd_server_is_leader"))
    first.running.kill()
    becomes("alerts", prometheus.alerts, {"MasterDown", "PeerUnreachable"})
    yield "one killed master gives warnings"

    second.running.kill()
    # Whether enough heartbeats of the agent have failed depends on the master that it uses.
    becomes("alerts", lambda: prometheus.alerts() - {"RequestsFail"}, {"MasterDown", "NoMajority", "NoLeader"})
    yield "two killed masters give critical alerts"

    cluster.start(first)
    cluster.start(second)
    becomes("alerts", lambda: prometheus.alerts() - {"RequestsFail"}, set())
    yield "these end when the masters are back"

    cluster.quorate("kv", "put", "large", "x" * 10_000)
    cluster.quorate("kv", "limits", "--quota", "1KiB")
    assert cluster.request("/v3/kv/put", {"key": b64("more")})[0] == 429
    (cluster.certs / "master.pem").write_text("-----BEGIN CERT")
    becomes("alerts", lambda: prometheus.alerts() - {"RequestsFail"}, {"KeyQuotaNear", "KeyQuotaReached", "CertificateNotLoaded"})
    yield "a reached quota and a half-written certificate give their alerts"


def suite(program: pathlib.Path, tools: pathlib.Path) -> Iterator[str]:
    with secured(program, 3) as cluster:
        prometheus = Prometheus(cluster, tools)
        cluster.start_agent()
        cluster.quorate("kv", "limits", "--quota", "1GiB")
        visit(cluster, "visitor0")
        cluster.quorate("job", "watch", "visitor0")
        prometheus.gives("sum by (job) (up)", 3, 3)
        yield "Prometheus reads the client ports with a certificate, and the ports of probes without one"
        # These are the last series to appear.
        prometheus.gives("count(etcd_network_peer_round_trip_time_seconds_count{job='quorate'})", 6)
        yield f"users, jobs, keys and unknown paths add nothing to {labels_are_bounded(cluster)} series"
        figures_are_true(cluster, prometheus)
        yield "the figures are those of the work that was done"
        yield f"{families_are_described(prometheus)} families have a type and a help text"
        yield f"{queries_find_series(prometheus)} queries of the dashboard, and all selectors of the rules, find series"
        yield from troubles(cluster, prometheus)
