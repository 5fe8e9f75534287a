"""Tests that each get a new cluster of one master."""

import re
import statistics
import time

from backend import Backend, b64, until
from playwright.sync_api import expect
from tab import Tab


def test_empty_and_missing_things_have_words(tab: Tab, cluster: Backend) -> None:
    tab.expected = ["404"]
    for route, words in {
        "cluster": "No alarms",
        "executors": "No executor is registered",
        "jobs": "No jobs",
        "segments": "No segments",
        "keys": "No keys",
        "leases": "No leases",
        "migration": "No migration tasks",
        "migration/none": "Not found",
        "projects": "No projects",
        "config": "No settings",
        "users": "No users",
        "jobs/none": "Not found",
        "keys/%": "No such page",
        "keys/bm9uZQ==": "There is no such key",
        "leases/7": "The lease has expired",
        "nowhere": "No such page",
    }.items():
        tab.go(route)
        tab.shows(words)


def test_a_migration_shows_its_load_and_then_its_lag(tab: Tab, cluster: Backend) -> None:
    source = {"config": {"name": "old", "mysql": {"host": "db", "user": "dm"}}}
    worker = {"name": "own", "incarnation": 1}
    cluster.call("/v1/sources/change", create={"sources": [source]})
    cluster.call("/v1/sources/change", start_task={"name": "shop", "sources": [{"name": "old"}], "config": "own"})
    cluster.call("/v1/workers/register", **worker, ttl_ms=600_000)
    assignment = cluster.call("/v1/workers/heartbeat", **worker)
    unit = {"source": "old", "task": "shop", "serial": assignment["subtasks"][0]["subtask"]["serial"]}

    tab.go("migration")
    for position, shown in {
        "binlog.000001:4, loaded 1200 of 50000 rows, 400 rows/s, 122 s left": "1,200 of 50,000 rows",
        "binlog.000002:4711, lag 3600 s, gtids 0-1-5": "3,600 s",
    }.items():
        observed = {"stage": "STAGE_RUNNING", "position": position}
        report = {**unit, "epoch": assignment["bound"]["epoch"], "observed": observed}
        cluster.call("/v1/workers/heartbeat", **worker, reports=[report])
        expect(tab.rows("Subtasks", "shop")).to_contain_text(shown)
        tab.shot(f"migration-{'lag' if 'lag' in position else 'load'}")


def test_a_lost_connection_is_shown_and_mended(tab: Tab, cluster: Backend) -> None:
    tab.expected = ["net::ERR_", "503"]
    cluster.submit("before", "true")
    tab.go("jobs")
    tab.shows("before")
    expect(tab.page.get_by_role("banner")).to_contain_text("1 finding")
    cluster.kill(1)
    expect(tab.troubles).to_contain_text("Connection lost. Showing data from")
    tab.shot("connection-lost")
    tab.click("Cancel")
    tab.click("Yes, cancel")
    expect(tab.dialog).to_contain_text("may or may not have been applied")
    tab.click("Close")
    cluster.start(1)
    cluster.leader()
    cluster.submit("afterwards", "true")
    tab.shows("afterwards")
    expect(tab.troubles).not_to_contain_text("Connection lost")


def test_login_and_rights(tab: Tab, cluster: Backend) -> None:
    def log_in(name: str, password: str) -> None:
        tab.page.get_by_label("User").fill(name)
        tab.page.get_by_label("Password").fill(password)
        tab.press("Enter")

    tab.expected = ["400", "401", "403"]
    reader = "<i>reader</i>"
    cluster.submit("guarded", "true")
    for user, role in [("root", "root"), (reader, "readers")]:
        cluster.call("/v3/auth/user/add", name=user, password="open sesame")
        cluster.call("/v3/auth/role/add", name=role)
        cluster.call("/v3/auth/user/grant", user=user, role=role)
    jobs = {"permType": "READ", "key": b64("/_frame/jobs/"), "range_end": b64("/_frame/jobs0")}
    cluster.call("/v3/auth/role/grant", name="readers", perm=jobs)
    cluster.call("/v3/auth/enable")

    tab.go("jobs")
    expect(tab.page.get_by_label("User")).to_be_focused()
    log_in(reader, "wrong")
    tab.shows("Login failed")
    tab.shot("login")
    log_in(reader, "open sesame")
    expect(tab.page.get_by_role("banner")).to_contain_text(reader)
    tab.shows("guarded")
    expect(tab.rows("Submitted").get_by_role("button")).to_have_count(0)
    tab.go("keys")
    tab.shows("Permission denied")
    tab.go("jobs")
    expect(tab.rows("Submitted")).to_contain_text("created")
    expect(tab.main).not_to_contain_text("may appear late")

    second = Tab(tab.page.context, cluster)
    second.go("jobs")
    second.shows("guarded")
    token = {"Authorization": tab.page.evaluate("sessionStorage.getItem('quorate-token')")}
    assert tab.page.request.post(f"{cluster.url()}/v2/jobs/list", headers=token, data={}).status == 200

    with tab.page.expect_navigation():
        tab.click("Log out")
    tab.shows("Log in")
    second.shows("Log in")
    second.page.close()
    assert tab.page.request.post(f"{cluster.url()}/v2/jobs/list", headers=token, data={}).status == 401
    assert tab.page.evaluate("sessionStorage.length + localStorage.length") == 0
    log_in("root", "open sesame")
    tab.act(tab.main, "Cancel", "/v1/jobs/cancel")
    expect(tab.rows("Submitted")).to_contain_text("canceled")
    tab.page.evaluate("sessionStorage.setItem('quorate-token', 'outdated')")
    tab.shows("Log in")
    expect(tab.main).not_to_contain_text("guarded")


def test_an_alarm_is_shown_and_disarmed(tab: Tab, cluster: Backend) -> None:
    cluster.call("/v3/maintenance/alarm", action="ACTIVATE", alarm="NOSPACE")
    tab.go("cluster")
    expect(tab.findings).to_contain_text("Alarm on master 1:")
    tab.act(tab.main, "Disarm", "/v1/cluster/disarm-alarm")
    expect(tab.outcome).to_contain_text("Disarmed 1 alarm.")
    tab.shows("No alarms")


def test_a_long_list_of_keys_is_read_in_parts(tab: Tab, cluster: Backend) -> None:
    cluster.change_many("put", [{"key": b64(f"key/{number:04}")} for number in range(1100)])
    tab.go("keys?q=1099")
    tab.shows("Nothing matches", "Only the first 1,000")
    tab.click("Load more")
    tab.shows("key/1099")
    tab.search("")
    tab.shows("1–50 of 1,100")
    tab.page.get_by_label("Prefix").fill("key/105")
    expect(tab.rows("Stored")).to_have_count(10)


def test_ten_thousand_jobs(tab: Tab, cluster: Backend) -> None:
    def submit(numbers: range) -> None:
        jobs = [{"id": f"job-{n:05}", "specification": {"type": "JOB_TYPE_BATCH", "argv": ["import", f"part-{n}.csv"]}} for n in numbers]
        cluster.change_many("submit_job", jobs)

    submit(range(10_000))
    paints = []
    for _ in range(3):
        tab.page.goto("about:blank")
        tab.go("cluster")
        paints.append(until("a paint", lambda: tab.page.evaluate("performance.getEntriesByName('first-contentful-paint')[0]?.startTime")))
        tab.shows("10,000")
    print(f"first paint: {paints[0]:.0f} ms in a new tab, {statistics.median(paints):.0f} ms as the median of {len(paints)} loads")
    begun = time.monotonic()
    tab.go("jobs")
    tab.shows("1–50 of")
    first = time.monotonic() - begun
    tab.shows("1–50 of 10,000")
    print(f"10,000 jobs: the first rows after {first:.1f} s, all after {time.monotonic() - begun:.1f} s")
    expect(tab.main).not_to_contain_text("still loading")
    expect(tab.rows("Submitted")).to_have_count(50)
    tab.shot("ten-thousand")
    tab.asked.clear()

    # More new jobs than fit into a batch come before the row that has the focus.
    tab.press("j")
    submit(range(10_000, 10_300))
    tab.shows("of 10,300")
    expect(tab.rows("Submitted", "job-09999")).to_be_focused()
    tab.click("Job")
    tab.click("Next")
    expect(tab.rows("Submitted").first).to_contain_text("job-00050")
    tab.search("PART-7777.")
    expect(tab.rows("Submitted")).to_have_count(1)
    tab.shows("job-07777")
    # Jobs that are not on the page.
    cluster.call("/v1/jobs/cancel", id="job-05000")
    cluster.call("/v1/jobs/cancel", id="job-05001")
    cluster.call("/v1/jobs/delete", id="job-05001")
    tab.shows("all 10,299", "canceled 1")
    assert "/v2/jobs/list" not in tab.asked, "all jobs were read again"


def test_applied_jobs_show_their_true_state_and_can_be_operated(tab: Tab, cluster: Backend) -> None:
    def apply(job: str, kind: str, command: str, options: dict, tasks: int = 1, **extension: object) -> None:
        argv = ["sh", "-c", command] if command else []
        specification = {"type": f"JOB_TYPE_{kind}", "argv": argv, "tasks": tasks, "options": options}
        cluster.call("/v1/job-operations/apply", id=job, specification=specification, extension=extension)

    cluster.start_executor("one", "zone=a")
    slowly = {"update": {"healthy_for_ms": 600_000}}
    apply("web", "SERVICE", "echo serving; sleep 600", slowly, 2, ports=[{"name": "http"}])
    steps = [{"name": "export", "argv": ["sleep", "600"]}, {"name": "report", "argv": ["true"], "after": ["export"]}]
    apply("nightly", "BATCH", "", {"schedule": {"cron": "@yearly"}, "steps": steps}, time_limit_ms=300)

    tab.go("jobs/nightly")
    tab.shows("scheduled", "Next run")
    tab.act(tab.main, "Run", "/v1/job-control/control")
    tab.shows("failing", "has reached its time limit")
    expect(tab.rows("Runs, steps and workers")).to_contain_text("failed")
    tab.shot("schedule")

    tab.go("jobs/web")
    tab.shows("2 online", "http 127.0.0.1:")
    apply("web", "SERVICE", "echo anew; sleep 600", slowly, 2, ports=[{"name": "http"}])
    tab.shows("rolling", "1 of 2 online in version 2", "applied version 2")
    tab.shot("rollout")
    for label, event in [("Roll back", "go back to version 1"), ("Restart", "restarting, as asked"), ("Pause", "paused")]:
        tab.act(tab.main, label, "/v1/job-control/control")
        expect(tab.rows("Events", event).first).to_be_visible()

    tab.go("jobs")
    expect(tab.rows("Submitted")).to_contain_text(["nightly", "nightly.run-", ".export", ".report", "paused"])
    tab.fits("applied-jobs")


def test_back_keeps_the_order_and_the_place(tab, cluster):
    cluster.change_many("submit_job", [{"id": f"job-{n:02}", "specification": {"type": 1, "argv": ["true"]}} for n in range(50)])
    tab.go("jobs")
    expect(tab.troubles).to_contain_text("no executor")
    tab.click("Job")
    link = tab.page.get_by_role("link", name="job-49")
    expect(link).not_to_be_in_viewport()

    link.click()
    tab.shows("Job job-49")
    tab.page.go_back()
    expect(tab.rows("Submitted").first).to_contain_text("job-00")
    expect(link).to_be_in_viewport()


def test_the_first_page_shows_capacity_backups_and_load(tab, cluster):
    cluster.start_executor("rack7", "zone=a")
    cluster.submit("web", "sleep", "600", type="JOB_TYPE_SERVICE")
    tab.go("cluster")
    expect(tab.page.get_by_role("region", name="Capacity")).to_contain_text(re.compile(r"slots1 of \d+ reserved"))
    expect(tab.main).to_contain_text("Last backupNone")

    for title in ("Requests", "Mean latency", "Mean fsync time"):
        chart = tab.page.get_by_role("figure", name=title)
        until(title, lambda chart=chart: cluster.put("key") or re.search(r"\d", chart.locator("strong").inner_text()))
    tab.fits("load")


def test_the_first_page_has_what_doctor_finds(tab, cluster):
    tab.expected = ["404"]
    tab.go("cluster")
    expect(tab.page.get_by_role("banner")).to_contain_text("healthy")

    cluster.call("/v1/fleet/register", name="rack7", address="127.0.0.1:1", slots=1, incarnation=1)
    cluster.submit("web", "true", type="JOB_TYPE_SERVICE")
    expect(tab.findings).to_contain_text("quorate executor remove 1", timeout=120_000)
    causes = [it["cause"] for it in cluster.call("/v2/doctor/examine")["findings"]]
    expect(tab.findings.locator("strong")).to_contain_text(causes, ignore_case=True)
    expect(tab.page.get_by_role("banner")).to_contain_text("3 findings")
    tab.fits("findings")

    tab.go("jobs")
    for health, rows in [("healthy", 0), ("down", 1)]:
        tab.page.get_by_label("Health").select_option(health)
        expect(tab.rows("Submitted")).to_have_count(rows)

    tab.go("cluster")
    tab.findings.get_by_role("link", name="Show job web").click()
    expect(tab.rows("Tasks")).to_contain_text("rack7")
    tab.act(tab.main, "Cancel", "/v1/jobs/cancel")
    tab.go("executors")
    tab.act(tab.rows("Lost", "rack7"), "Remove", "/v1/fleet/remove")
    expect(tab.page.get_by_role("banner")).to_contain_text("healthy")
