"""What the views say of applied jobs and their projects, compared with the command line where that says the same."""

import json

from backend import Backend, until
from commands import MARKUP, apply, quorate
from playwright.sync_api import Route, expect
from tab import Tab

CONTROL = "/v1/job-control/control"


def serve(cluster: Backend, job: str, script: str, *lines: str) -> None:
    apply(cluster, job, 'type = "service"', f'command = ["sh", "-c", "{script}"]', *lines)


def test_a_project_shows_its_quota_its_use_and_its_jobs(tab: Tab, cluster: Backend) -> None:
    cluster.start_executor("one", "zone=a")
    quorate(cluster, "project set shop --quota slots=2,memory=1GiB --priority 10")
    quorate(cluster, "project set idle --preemptible")
    quorate(cluster, f"job-type register squares -- echo '{MARKUP}'")
    serve(cluster, "web", "sleep 600", "tasks = 3", 'project = "shop"', 'resources = { cpu = 0.25, memory = "64MiB" }')
    cluster.submit("other", "true")

    tab.go("projects")
    tab.shows("slots 2 of 2", "memory 128 MiB of 1 GiB", "cpu 0.5", "no quota", MARKUP)
    expect(tab.rows("Projects").locator("[data-title=Preemptible]")).to_have_text(["yes", "no"])
    tab.fits("projects")
    tab.act(tab.main, "Delete", "/v1/job-control/change-registry")
    assert "idle" not in quorate(cluster, "project list")

    tab.page.get_by_role("link", name="shop").click()
    expect(tab.rows("Submitted").get_by_role("link")).to_have_text(["web"])
    tab.page.get_by_role("link", name="web").click()
    tab.shows("cpu 0.25, memory 64 MiB", "2 online")
    expect(tab.rows("Tasks", "pending")).to_contain_text("quota")
    tab.fits("over-quota")

    tab.rows("Tasks").get_by_role("link").first.click()
    tab.shows("no: tasks run as the executor's user", "Resources")
    tab.fits("executor")


def test_projects_are_shown_at_a_level_without_preemption(tab: Tab, cluster: Backend) -> None:
    tab.expected = ["400"]
    quorate(cluster, "project set shop")
    cluster.call("/v1/cluster/hold-level", most=8)
    until("level 8", lambda: cluster.call("/v1/cluster/status")["feature_level"] == 8)

    tab.go("projects")
    expect(tab.rows("Projects").locator("[data-title=Preemptible]")).to_have_text(["no"])


def test_a_halted_change_goes_back_to_a_chosen_version(tab: Tab, cluster: Backend) -> None:
    cluster.start_executor("one", "zone=a")
    policy = ["tasks = 2", 'ports = ["http"]', 'update = { healthy_for = "1s", on_failure = "halt" }']
    for version in [1, 2]:
        serve(cluster, "web", f"echo version {version}; sleep 600", *policy)
        tab.go("jobs/web")
        expect(tab.rows("Tasks", "online").locator("[data-title=Version]")).to_have_text([str(version)] * 2)
        expect(tab.main.locator(".facts .badge")).to_have_text(["running", "healthy"])

    serve(cluster, "web", "echo cannot read web.conf; exit 3", *policy)
    tab.shows("halted", "version 3 has failed", "retrying in")
    assert "halted" in quorate(cluster, "job list")
    tab.fits("halted")

    tab.choose(tab.main, "Roll back", "1")
    expect(tab.rows("Tasks", "online").locator("[data-title=Version]")).to_have_text(["1", "1"])


def test_a_restart_has_its_progress_and_all_events(tab: Tab, cluster: Backend) -> None:
    cluster.start_executor("one", "zone=a")
    serve(cluster, "web", "sleep 600", 'update = { healthy_for = "10m" }')

    tab.go("jobs/web")
    tab.shows("1 online")
    tab.act(tab.main, "Restart", CONTROL)
    tab.shows("0 of 1 replaced and healthy")
    expect(tab.rows("Events").get_by_text("online", exact=True)).to_have_count(2)

    events = json.loads(quorate(cluster, "--output json job events web"))["events"]
    expect(tab.rows("Events").locator("[data-title=Event]")).to_have_text([it["text"] for it in reversed(events)])


def test_a_schedule_has_its_time_limit_and_may_have_no_next_run(tab: Tab, cluster: Backend) -> None:
    def without_next_run(route: Route) -> None:
        job = cluster.call("/v2/jobs/get", id="report")
        job["status"]["job"]["progress"]["cursor"]["next_wall_ms"] = str(2**64 - 1)
        route.fulfill(json=job)

    apply(cluster, "report", 'command = ["true"]', 'time_limit = "150m"', 'schedule = { cron = "@yearly" }')
    tab.page.route("**/v2/jobs/get", without_next_run)

    tab.go("jobs/report")
    tab.shows("150 min", "never")
    tab.click("Pause")
    expect(tab.dialog).to_contain_text("Runs in progress continue")


def test_a_step_cannot_be_deleted_while_its_job_runs(tab: Tab, cluster: Backend) -> None:
    cluster.start_executor("one", "zone=a")
    apply(cluster, "etl", 'steps = [{ name = "fetch", command = "true" }, { name = "load", command = "sleep 600" }]')
    delete = tab.main.get_by_role("button", name="Delete")

    for route, table in [("jobs", "Submitted"), ("jobs/etl.fetch", "Tasks")]:
        tab.go(route)
        expect(tab.rows(table).get_by_text("finished", exact=True)).to_be_visible()
        expect(delete).to_have_count(0)

    quorate(cluster, "job cancel etl")
    expect(delete).to_be_visible()


def test_canaries_are_promoted_and_a_failed_job_is_retried(tab: Tab, cluster: Backend) -> None:
    cluster.start_executor("one", "zone=a")
    service = ('type = "service"', "tasks = 2", 'update = { canaries = 1, healthy_for = "50ms" }')
    tab.go("jobs")
    apply(cluster, "web", 'command = "sleep 600"', *service)
    quorate(cluster, "job scale web 2 --watch")
    apply(cluster, "web", 'command = "sleep 601"', *service)

    tab.go("jobs/web")
    tab.shows("Canaries")
    tab.act(tab.main, "Promote", "/v2/job-actions/promote")
    expect(tab.rows("Events", "version 2 is rolled out")).to_be_visible()

    fixed = cluster.place / "fixed"
    apply(cluster, "import", f'command = "test -e {fixed}"', "retry.max_failures = 1")
    tab.go("jobs/import")
    expect(tab.rows("Tasks").get_by_text("failed", exact=True)).to_be_visible()
    fixed.touch()
    tab.act(tab.main, "Retry", "/v2/job-actions/retry")
    expect(tab.rows("Tasks").get_by_text("finished", exact=True)).to_be_visible()


def test_a_job_shows_its_image_its_conditions_and_that_it_has_no_tasks(tab: Tab, cluster: Backend) -> None:
    image = "registry.example/team/web:1.4"
    required = json.dumps(["!spot", f"note != '{MARKUP}'"])
    apply(cluster, "web", 'type = "service"', f'image = "{image}"', f"placement.required = {required}")

    tab.go("jobs?q=team/web")
    expect(tab.rows("Submitted")).to_contain_text(image)
    quorate(cluster, "job scale web 0")
    expect(tab.rows("Submitted")).to_contain_text("scaled to 0")

    tab.go("jobs/web")
    for text in [image, f"!spot; note != {MARKUP}", "scaled to 0"]:
        expect(tab.main.locator(".facts")).to_contain_text(text)


def test_a_system_job_follows_its_executors(tab: Tab, cluster: Backend) -> None:
    apply(cluster, "logs", 'type = "system"', 'command = "echo task $QUORATE_TASK collects; sleep 600"')
    tab.go("jobs")
    tab.shows("system", "not on any executor")
    tab.go("jobs/logs")
    tab.shows("system", "Waiting:")
    tab.shot("system-waits")

    cluster.start_executor("one", "zone=a")
    tab.shows("1 online")
    tab.shows(f"task {cluster.executor('one')['id']} collects")

    cluster.start_executor("two", "zone=b")
    tab.shows("2 online")
    tab.click("Output", tab.rows("Tasks").last)
    tab.shows(f"task {cluster.executor('two')['id']} collects")
    tab.fits("system")


def test_versions_are_compared_and_an_earlier_attempt_is_downloaded(tab, cluster):
    cluster.start_executor("rack7", "zone=a")
    noise = b"\x1b]0;title\x07\x1b[?25l10 %\r\x1b[2K100 %\r\n\x1b[1A\x1b[31mmode\x1b(B\x1b[m "
    (cluster.place / "noise").write_bytes(noise)
    for mode, more in [("old", ""), ("new", f', ADDED = "{MARKUP}"')]:
        environment = f'environment = {{ MODE = "{mode}", SAME = "0", TEXT = "a\\n{mode}\\nz"{more} }}'
        script = f"cat {cluster.place}/noise; echo $MODE; sleep 600"
        serve(cluster, "web", script, environment, 'update = { healthy_for = "100ms" }')
        tab.go("jobs/web")
        expect(tab.page.locator("#output")).to_have_text(f"100 %\nmode {mode}")

    definition = tab.page.get_by_role("region", name="Specification")
    expect(definition).to_contain_text("environment[SAME]0")
    expect(definition).to_contain_text("update.healthy_for100ms")
    expect(definition).to_contain_text("typeservicecommand[")
    expect(tab.rows("Tasks").get_by_role("link")).to_have_text("rack7")
    tab.fits("definition")
    definition.get_by_label("Compared with").select_option("1")
    expect(definition.locator("dt")).to_have_text(["environment[MODE]", "environment[TEXT]", "environment[ADDED]"])
    expect(definition.locator("del")).to_have_text(["old", "2: old"])
    expect(definition.locator("ins")).to_have_text(["new", "2: new", MARKUP])

    tab.page.get_by_label("Attempt").select_option(index=1)
    expect(tab.page.locator("#output")).to_contain_text("mode old")
    with tab.page.expect_download() as download:
        tab.click("Download")
    assert download.value.path().read_bytes() == noise + b"old\n"
    tab.fits("difference")
