"""Sources, subtasks, relays and migration workers."""

from backend import Backend, until
from commands import MARKUP, add_source, quorate, start_task
from members import Running
from playwright.sync_api import Locator, expect
from tab import Tab

CHANGE = "/v1/sources/change"


def start_worker(cluster: Backend, name: str) -> Running:
    places = ["--shared-dir", cluster.place, "--data-dir", cluster.place / name]
    worker = cluster.spawn(cluster.program, "--endpoints", cluster.endpoints, "worker", "run", "--name", name, *places)
    until(f"worker {name}", lambda: name in quorate(cluster, "worker list"))
    return worker


def states(tab: Tab, table: str) -> Locator:
    return tab.rows(table).locator("[data-title=State]")


def test_a_task_is_paused_resumed_and_stopped(tab: Tab, cluster: Backend) -> None:
    for worker, source in [("anton", "orders"), ("berta", "visits")]:
        start_worker(cluster, worker)
        add_source(cluster, source)
    start_task(cluster, "copy", "orders, visits")
    orders = tab.rows("Subtasks", "orders")

    tab.go("migration")
    expect(orders).to_contain_text("at byte 6,000")
    tab.choose(orders, "Pause", "all sources of the task")
    expect(states(tab, "Subtasks")).to_have_text(["paused", "paused"])

    # The next question is about one source again.
    with (cluster.place / "orders.log").open("a") as log:
        log.write("more\n")
    tab.act(orders, "Resume", CHANGE)
    expect(orders).to_contain_text("at byte 6,005")
    expect(states(tab, "Subtasks")).to_have_text(["running", "paused"])
    assert (cluster.place / "copy/orders").read_text().endswith("more\n")

    tab.act(tab.rows("Sources", "visits"), "Disable", CHANGE)
    expect(tab.rows("Subtasks", "visits").get_by_role("button")).to_have_text(["Stop"])

    (cluster.place / "orders.log").write_text("rotated\n")
    add_source(cluster, "payments")
    start_task(cluster, "ledger", "payments")
    expect(states(tab, "Subtasks")).to_have_text(["failing", "paused", "no worker"])
    expect(states(tab, "Sources")).to_have_text(["bound", "no worker", "disabled"])
    tab.fits("migration")

    tab.act(tab.rows("Sources", "visits"), "Enable", CHANGE)
    tab.act(orders, "Stop", CHANGE)
    expect(tab.outcome).to_contain_text("Task copy on orders is stopped.")
    expect(tab.rows("Subtasks", "copy").get_by_role("button")).to_have_text(["Resume", "Stop"])


def test_a_source_is_moved_relayed_and_deleted(tab: Tab, cluster: Backend) -> None:
    tab.expected = ["404"]
    anton, _, _ = (start_worker(cluster, name) for name in ["anton", "berta", "clara"])
    add_source(cluster, "orders")
    start_task(cluster, "copy", "orders")

    tab.go("migration")
    tab.choose(tab.rows("Sources"), "Transfer", "clara")
    expect(states(tab, "Workers")).to_have_text(["free", "free", "bound"])
    tab.act(tab.main, "Rebalance", CHANGE)
    expect(tab.outcome).to_contain_text("No source has a better worker")

    anton.kill()
    tab.act(tab.rows("Workers", "offline"), "Remove", CHANGE)
    assert "anton" not in quorate(cluster, "worker list")

    tab.rows("Sources").get_by_role("link").click()
    for label, state in [("Start relay", "running"), ("Pause relay", "paused"), ("Resume relay", "running")]:
        tab.act(tab.main, label, CHANGE)
        expect(states(tab, "Relays")).to_have_text([state])
    expect(tab.main.get_by_role("button", name="Delete")).to_have_count(0)
    tab.fits("source")

    tab.act(tab.main, "Stop relay", CHANGE)
    tab.shows("No worker relays")
    tab.act(tab.main, "Stop", CHANGE)
    tab.act(tab.main, "Delete", CHANGE)
    tab.shows("No sources")


def test_a_source_that_is_gone_has_no_actions(tab: Tab, cluster: Backend) -> None:
    tab.expected = ["404"]
    add_source(cluster, "orders")
    tab.go("migration/orders")
    tab.shows("no worker is free")

    quorate(cluster, "source delete orders")
    tab.shows("Not found")
    expect(tab.main.get_by_role("button")).to_have_count(0)


def test_what_a_worker_says_stays_text_and_an_older_one_shows_its_progress(tab: Tab, cluster: Backend) -> None:
    source = {"config": {"name": "old", "mysql": {"host": "db", "user": MARKUP}}}
    worker = {"name": "own", "incarnation": 1}
    cluster.call(CHANGE, create={"sources": [source]})
    cluster.call(CHANGE, start_task={"name": "shop", "sources": [{"name": "old"}], "config": "own"})
    cluster.call("/v1/workers/register", **worker, address=MARKUP, ttl_ms=600_000)

    assignment = cluster.call("/v1/workers/heartbeat", **worker)
    unit = {"source": "old", "task": "shop", "serial": assignment["subtasks"][0]["subtask"]["serial"]}
    position = "log.1:4, loaded 1200 of 50000 rows, 400 rows/s, 122 s left, lag 3 s"
    observed = {"stage": "STAGE_PAUSED", "error": MARKUP, "position": position}
    report = {**unit, "epoch": assignment["bound"]["epoch"], "observed": observed}
    cluster.call("/v1/workers/heartbeat", **worker, reports=[report])

    tab.go("migration")
    for table in ["Subtasks", "Sources", "Workers"]:
        expect(tab.rows(table)).to_contain_text(MARKUP)
    expect(tab.rows("Subtasks")).to_contain_text("1,200 of 50,000 rows, 400 rows/s")
    expect(tab.rows("Subtasks").locator("[data-title=Lag]")).to_have_text("3 s")
