"""Each user sees what is theirs. A request that a master denies fails these tests, as an error in the console."""

from backend import Backend, until
from commands import MARKUP, PASSWORD, add_source, apply, quorate, start_task
from playwright.sync_api import Locator, expect
from tab import Tab

SERVICE = ['type = "service"', 'command = ["sleep", "600"]']


def log_in_with(tab: Tab, *rights: str) -> None:
    """Turns the check of rights on, and logs in as a user whose role `team` has these.

    Executors have no login, so their tasks stay as they are from here on.
    """
    grants = [f"role grant team {right}" for right in rights]
    for line in ["user add root --role root", "role add team", *grants, "user add ann --role team", "auth enable"]:
        quorate(tab.cluster, line)

    tab.expected = ["401"]
    tab.page.goto(tab.cluster.url())
    tab.page.get_by_label("User").fill("ann")
    tab.page.get_by_label("Password").fill(PASSWORD)
    tab.press("Enter")
    expect(tab.page.get_by_role("banner")).to_contain_text("ann")


def views(tab: Tab) -> Locator:
    return tab.page.get_by_role("navigation").get_by_role("link")


def actions(within: Locator) -> Locator:
    return within.locator("[aria-haspopup=dialog]")


def names(tab: Tab, table: str) -> Locator:
    return tab.rows(table).locator("td:first-child")


def test_a_team_has_its_jobs_and_its_project(tab: Tab, cluster: Backend) -> None:
    cluster.start_executor("one", "zone=a")
    for project in ["web", "bank"]:
        quorate(cluster, f"project set {project} --quota slots=2")
        apply(cluster, f"{project}-front", *SERVICE, f'project = "{project}"')
    apply(cluster, "db-main", *SERVICE)
    until("both services", lambda: cluster.state("web-front") == cluster.state("db-main") == "running")
    log_in_with(tab, "readwrite jobs web-", "read jobs db-", "read projects web")

    expect(views(tab)).to_have_text(["Cluster", "Jobs", "Projects", "Users"])
    expect(names(tab, "Submitted")).to_have_text(["db-main", "web-front"])
    expect(actions(tab.rows("Submitted", "db-main"))).to_have_count(0)
    tab.fits("team-jobs")

    # Watches bring the new jobs of both prefixes, and catch up after the tab was hidden.
    tab.asked.clear()
    quorate(cluster, "job submit --id web-new -- true", "root")
    tab.shows("web-new")
    tab.set_hidden(True)
    quorate(cluster, "job submit --id db-new -- true", "root")
    tab.set_hidden(False)
    tab.shows("db-new")
    assert "/v2/jobs/list" not in tab.asked

    for job, labels in [("db-main", []), ("web-front", ["Restart", "Pause", "Cancel"])]:
        tab.go(f"jobs/{job}")
        tab.shows(f"Job {job}", "1 online")
        expect(actions(tab.main)).to_have_text(labels)
        expect(tab.rows("Tasks").get_by_role("link")).to_have_count(0)
    tab.act(tab.main, "Pause", "/v1/job-control/control")

    tab.press("3")
    expect(names(tab, "Projects")).to_have_text(["web"])
    tab.shows("slots 1 of 2")
    expect(actions(tab.main)).to_have_count(0)

    tab.go("users")
    expect(names(tab, "Users")).to_have_text(["ann (you)"])
    tab.shows("readwrite jobs web-*", "read jobs db-*", "read projects web")

    tab.go("executors")
    tab.shows("requires read access to executors")


def test_the_page_follows_changed_rights(tab: Tab, cluster: Backend) -> None:
    cluster.submit("web-1", "true")
    cluster.submit("db-1", "true")
    log_in_with(tab, "readwrite jobs web-")
    expect(names(tab, "Submitted")).to_have_text(["web-1"])

    quorate(cluster, "role grant team read jobs db-", "root")
    expect(names(tab, "Submitted")).to_have_text(["db-1", "web-1"])

    tab.expected.append("403")
    tab.click("Cancel")
    quorate(cluster, "role revoke team jobs web-", "root")
    tab.click("Yes, cancel")
    expect(tab.dialog).to_contain_text("Permission denied")
    tab.shot("refused")
    tab.click("Close")

    expect(names(tab, "Submitted")).to_have_text(["db-1"])
    expect(tab.main).not_to_contain_text("may appear late")


def test_a_rollback_needs_the_rights_to_what_the_job_names(tab: Tab, cluster: Backend) -> None:
    quorate(cluster, "project set web")
    for seconds in [600, 700]:
        apply(cluster, "web", 'type = "service"', f'command = ["sleep", "{seconds}"]', 'project = "web"')
    log_in_with(tab, "readwrite jobs web")

    tab.rows("Submitted").get_by_role("link").click()
    tab.shows("other retained versions: 1")
    expect(actions(tab.main)).to_have_text(["Restart", "Pause", "Cancel"])

    quorate(cluster, "role grant team read projects web", "root")
    tab.act(tab.main, "Roll back", "/v1/job-control/control")


def test_a_team_has_its_keys_and_leases(tab: Tab, cluster: Backend) -> None:
    for lease, key in enumerate(["grün/a", "shared/b", "vault/c"], 1):
        cluster.put(key, "value", cluster.call("/v3/lease/grant", ID=lease, TTL=600)["ID"])
    log_in_with(tab, "readwrite keys grün/", "read keys shared/", "write keys vault/")

    expect(views(tab)).to_have_text(["Cluster", "Keys", "Leases", "Watches", "Users"])
    expect(names(tab, "Stored")).to_have_text(["grün/a", "shared/b"])
    expect(tab.rows("Stored").locator(".actions")).to_have_text(["Delete", ""])
    tab.fits("team-keys")

    for prefix, keys in [("sh", ["shared/b"]), ("vault/", []), ("grün/", ["grün/a"])]:
        tab.page.get_by_label("Prefix").fill(prefix)
        expect(names(tab, "Stored")).to_have_text(keys)

    tab.go("leases")
    expect(tab.rows("Granted").locator(".actions")).to_have_text(["Revoke", ""])
    tab.act(tab.main, "Revoke", "/v3/lease/revoke")


def test_a_right_to_all_keys_is_none_to_anything_else(tab: Tab) -> None:
    log_in_with(tab, "readwrite keys")
    expect(views(tab)).to_have_text(["Cluster", "Keys", "Leases", "Watches", "Users"])
    tab.shows("No keys.")


def test_an_operator_of_sources_begins_with_them(tab: Tab, cluster: Backend) -> None:
    add_source(cluster, "orders")
    start_task(cluster, "copy", "orders")
    log_in_with(tab, "readwrite sources")

    expect(views(tab)).to_have_text(["Cluster", "Migration", "Users"])
    tab.act(tab.main, "Pause", "/v1/sources/change")
    expect(tab.rows("Subtasks")).to_contain_text("paused")


def test_a_reader_of_collections_sees_ticks_and_query_nodes(tab: Tab, cluster: Backend) -> None:
    cluster.call("/v2/participants/join", role="PARTICIPANT_ROLE_QUERY_NODE", name="one", ttl_ms=60_000, memory_bytes=1)
    cluster.call("/v2/participants/join", role="PARTICIPANT_ROLE_PROXY", name="front", ttl_ms=60_000)
    log_in_with(tab, "read collections")

    expect(tab.rows("Ticks", "proxies")).to_contain_text("(front)")
    expect(names(tab, "Query nodes")).to_have_text(["one"])
    expect(actions(tab.main)).to_have_count(0)

    quorate(cluster, "role grant team readwrite collections", "root")
    expect(actions(tab.main)).to_have_text(["Drain"])


def test_a_reader_of_everything_is_offered_no_action(tab: Tab, cluster: Backend) -> None:
    cluster.start_executor("one", "zone=a")
    apply(cluster, "web", *SERVICE)
    until("the service", lambda: cluster.state("web") == "running")
    cluster.collection("photos", "", [0.25])
    cluster.put("held", "", cluster.call("/v3/lease/grant", TTL=600)["ID"])
    add_source(cluster, "orders")
    start_task(cluster, "copy", "orders")
    quorate(cluster, "project set web")
    quorate(cluster, "config set proxy.port 80")
    log_in_with(tab, "read keys", "read keys /_frame/")
    tab.shows("1 of 1 online")

    for route, table in {
        "executors": "Registered",
        "jobs": "Submitted",
        "jobs/web": "Tasks",
        "segments": "Collections",
        "keys": "Stored",
        "leases": "Granted",
        "migration/orders": "Subtasks",
        "migration": "Sources",
        "projects": "Projects",
        "config": "Settings",
    }.items():
        tab.go(route)
        expect(tab.rows(table)).to_have_count(1)
        assert actions(tab.main).all_inner_texts() == [], route
    tab.fits("reader")


def test_users_roles_and_limits_are_listed(tab: Tab, cluster: Backend) -> None:
    quorate(cluster, "role add edge")
    for right in ["write agents label:pool=edge", "read keys", f"readwrite keys '{MARKUP}'"]:
        quorate(cluster, f"role grant edge {right}")
    quorate(cluster, "user add ann --role edge --no-password")
    quorate(cluster, "limit set users --requests 2000")
    quorate(cluster, "limit set user=ann --watches 5")

    tab.go("users")
    tab.shows("disabled", "2,000 requests/s", "5 watches")
    rights = ["read keys *", "write agents label:pool=edge", f"readwrite keys {MARKUP}*"]
    expect(tab.rows("Roles", "edge").locator("code")).to_have_text(rights)
    tab.fits("users")
