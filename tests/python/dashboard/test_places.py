"""Owners of channels, places of segments, and ticks. The tests send the heartbeats of the participants themselves."""

import time
from typing import Any

from backend import Backend, until
from commands import MARKUP, quorate
from playwright.sync_api import Locator, Route, expect
from tab import Tab

FIELDS = [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}]
ADDED_READS = ["ticks/get", "channels/list", "query-nodes/list", "collections/describe"]


def join(cluster: Backend, role: str, name: str, **more: Any) -> str:
    request = {"role": f"PARTICIPANT_ROLE_{role}", "name": name, "ttl_ms": 60_000, **more}
    return cluster.call("/v2/participants/join", **request)["id"]


def join_node(cluster: Backend, name: str, **more: Any) -> str:
    return join(cluster, "QUERY_NODE", name, memory_bytes=1 << 30, address="127.0.0.1:1", **more)


def join_zone(cluster: Backend, name: str, zone: str) -> str:
    labels = [{"name": "zone", "value": zone}, {"name": "host", "value": f"host-{name}"}]
    return join_node(cluster, name, labels=labels, identity=name, restart_grace_ms=600_000)


def beat(cluster: Backend, participant: str, **more: Any) -> Any:
    return cluster.call("/v2/participants/heartbeat", participant=participant, **more)


def obey(cluster: Backend, node: str) -> None:
    """Waits until a query node is told to load or release segments, and reports that as done."""
    told = until("orders", lambda: (it := beat(cluster, node)) and (it["load"] or it["release"]) and it)
    loaded = [{"copy": it["copy"]} for it in told["load"]]
    cluster.call("/v2/query-nodes/report", participant=node, loaded=loaded, released=told["release"])


def create(cluster: Backend, name: str, channels: int = 1) -> Any:
    return cluster.call("/v1/collections/create", name=name, fields=FIELDS, channels=channels, segment_bytes=1 << 16)


def fill(cluster: Backend, collection: Any, count: int) -> list[Any]:
    """Takes all room in so many segments of channel 0."""
    demand = {"collection": collection["id"], "rows": collection["segment_rows"]}
    replies = [
        cluster.call("/v1/segments/assign", demands=[demand] * min(50, count - at)) for at in range(0, count, 50)
    ]
    return [room for reply in replies for assignment in reply["assignments"] for room in assignment["rooms"]]


def store(cluster: Backend, collection: Any, count: int) -> list[str]:
    """Flushes so many segments, as a writer that has not joined does."""
    rooms = fill(cluster, collection, count)
    ids = [room["segment"] for room in rooms]

    def report(**more: Any) -> Any:
        now = cluster.call("/v1/timestamps/allocate", count=1)["first"]
        return cluster.call("/v1/segments/report", collection=collection["id"], read_below=now, segments=rooms, **more)

    until("the order to flush", lambda: report()["flush"] == ids)
    report(flushed=ids)
    return ids


def column(tab: Tab, table: str, title: str) -> Locator:
    return tab.rows(table).locator(f'td[data-title="{title}"]')


def fact(tab: Tab, name: str) -> Locator:
    return tab.main.locator(f'dt:text-is("{name}") + dd')


def test_channels_show_their_owners(tab: Tab, cluster: Backend) -> None:
    create(cluster, "photos", 2)
    tab.go("segments")
    expect(column(tab, "Channels", "Owner")).to_have_text(["no owner"] * 2)

    writer = join(cluster, "WRITER", MARKUP)
    told = until("both channels", lambda: len((it := beat(cluster, writer))["take"]) == 2 and it)
    first, second = (it["ownership"] for it in told["take"])
    beat(cluster, writer, channels=[{"ownership": first, "tick": told["proxies_tick"]}, {"ownership": second}])

    tick = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime((int(told["proxies_tick"]) >> 18) // 1000))
    cells = ["photos", "0", MARKUP, writer, first["epoch"], tick]
    cells += ["photos", "1", MARKUP, writer, second["epoch"], "none yet"]
    expect(tab.rows("Channels").locator("td")).to_have_text(cells)
    expect(column(tab, "Ticks", "Waiting for")).to_have_text(["", f"writer {writer} ({MARKUP})"])


def test_a_segment_goes_from_its_writer_to_a_query_node(tab: Tab, cluster: Backend) -> None:
    photos = create(cluster, "photos")
    served_by = column(tab, "Segments", "Served by")
    (room,) = fill(cluster, photos, 1)
    tab.go("segments/photos")
    expect(fact(tab, "Loaded")).to_have_text("no")
    expect(served_by).to_have_count(0)

    quorate(cluster, "collection load photos")
    expect(served_by).to_have_text("no owner")
    writer = join(cluster, "WRITER", "scribe")
    (taken,) = until("the channel", lambda: beat(cluster, writer)["take"])
    expect(served_by).to_have_text("writer scribe")

    def report(**more: Any) -> Any:
        read = {"ownership": taken["ownership"], "tick": beat(cluster, writer)["proxies_tick"], "segments": [room]}
        return cluster.call("/v2/channels/report", participant=writer, **read, **more)

    until("the order to store", lambda: report()["store"])
    report(stored=[{"segment": room["segment"], "location": "first"}])
    expect(fact(tab, "On query nodes")).to_have_text("0 of 1 flushed segment")
    expect(served_by).to_have_text("writer scribe")

    node = join_node(cluster, MARKUP)
    obey(cluster, node)
    expect(served_by).to_have_text(MARKUP)
    expect(fact(tab, "On query nodes")).to_have_text("1 of 1 flushed segment")

    cluster.call("/v2/segments/replace", segments=[room["segment"]], rows=1, location="second")
    expect(served_by).to_have_text("no query node yet")
    obey(cluster, node)
    expect(served_by).to_have_text(MARKUP)

    fill(cluster, photos, 1)
    expect(served_by).to_have_text([MARKUP, "writer scribe"])
    tab.fits("collection")

    # A read of routes may be under way.
    tab.expected = ["400", "412"]
    quorate(cluster, "collection release photos")
    expect(fact(tab, "Loaded")).to_have_text("no")
    expect(served_by).to_have_count(0)


def test_query_nodes_are_shown_and_drained(tab: Tab, cluster: Backend) -> None:
    store(cluster, create(cluster, "photos"), 2)
    quorate(cluster, "collection load photos")
    tab.go("segments/photos")
    expect(column(tab, "Segments", "Served by")).to_have_text(["nobody"] * 2)
    tab.go("segments")
    tab.shows("Too few replicas of 2 segments")

    first = join_node(cluster, MARKUP)
    row = tab.rows("Query nodes", MARKUP)
    cells = [MARKUP, first, "loading", "128 KiB of 1 GiB", "2", "2 left", "127.0.0.1:1", "Drain"]
    expect(row.locator("td")).to_have_text(cells)
    expect(tab.main).not_to_contain_text("Too few replicas")
    obey(cluster, first)
    expect(row).to_contain_text("ready")

    tab.act(row, "Drain", "/v2/query-nodes/drain")
    second = join_node(cluster, "second")
    expect(column(tab, "Query nodes", "State")).to_have_text(["draining", "loading"])
    join(cluster, "WRITER", "scribe")
    expect(tab.rows("Ticks")).to_have_count(2)
    tab.fits("query-nodes")

    obey(cluster, second)
    obey(cluster, first)
    expect(column(tab, "Query nodes", "State")).to_have_text(["drained", "ready"])
    tab.act(row, "Undrain", "/v2/query-nodes/drain")
    assert not cluster.call("/v2/query-nodes/list")["nodes"][0]["draining"]


def test_replicas_are_shown_by_zone_while_nodes_load_and_are_away(tab: Tab, cluster: Backend) -> None:
    create(cluster, "photos")
    first, second = join_zone(cluster, "first", "north"), join_zone(cluster, "second", MARKUP)
    quorate(cluster, "collection load photos --replicas 2 --spread zone --required zone --load-timeout 1h")
    for location in "ab":
        quorate(cluster, f"segment register photos {location} --rows 128")
    until("all loads", lambda: all(len(beat(cluster, it)["load"]) == 2 for it in (first, second)))
    obey(cluster, first)

    tab.go("segments/photos")
    expect(fact(tab, "Loaded replicas")).to_have_text("2 of 4")
    expect(fact(tab, "Too few replicas")).to_have_text("2 segments")
    expect(fact(tab, "Constraints")).to_have_text("zone")
    expect(column(tab, "Segments", "Served by")).to_have_text(["first (north)"] * 2)
    expect(column(tab, "Segments", "Other replicas")).to_have_text([f"loading second ({MARKUP})"] * 2)
    tab.fits("replicas")

    tab.go("segments")
    tab.shows("Waiting for replicas of 2 segments")
    cells = [MARKUP, "1", "2 KiB of 1 GiB", "0", "2 left", "north", "1", "2 KiB of 1 GiB", "2", ""]
    expect(tab.rows("Failure domains").locator("td")).to_have_text(cells)
    obey(cluster, second)
    expect(column(tab, "Failure domains", "Loaded replicas")).to_have_text(["2", "2"])
    tab.page.get_by_role("combobox", name="Group by").select_option("host")
    expect(column(tab, "Failure domains", "Domain")).to_have_text(["host-first", "host-second"])

    cluster.call("/v1/participants/remove", id=second, stopped=True)
    expect(column(tab, "Query nodes", "State")).to_have_text(["ready", "away"])
    expect(column(tab, "Failure domains", "Problems")).to_have_text(["", "1 away"])
    tab.fits("away")
    tab.go("segments/photos")
    expect(column(tab, "Segments", "Other replicas")).to_have_text([f"away second ({MARKUP})"] * 2)

    tab.go("segments")
    tab.act(tab.rows("Query nodes", "away"), "Reassign", "/v2/query-nodes/drain")
    expect(column(tab, "Query nodes", "State")).to_have_text(["ready"])

    obey(cluster, join_zone(cluster, "third", "north"))
    tab.go("segments/photos")
    expect(fact(tab, "Loaded replicas")).to_have_text("4 of 4")
    expect(fact(tab, "In one failure domain")).to_have_text("2 segments")
    expect(column(tab, "Segments", "Other replicas")).to_have_count(0)


def test_a_node_that_fails_to_load_is_shown_with_its_reason(tab: Tab, cluster: Backend) -> None:
    create(cluster, "photos")
    node = join_node(cluster, "broken")
    quorate(cluster, "collection load photos --load-timeout 1h")
    quorate(cluster, "segment register photos file --rows 1")

    def fails_until(seen: Locator) -> None:
        """The masters ask the node again after each backoff."""

        def look() -> bool:
            failed = [{"copy": it["copy"], "reason": MARKUP} for it in beat(cluster, node)["load"]]
            if failed:
                cluster.call("/v2/query-nodes/report", participant=node, failed=failed)
            return seen.count() > 0

        until("the failure is shown", look)

    tab.go("segments")
    fails_until(tab.rows("Failing loads", MARKUP))
    fails_until(tab.rows("Query nodes", "failing"))
    tab.fits("failing")
    tab.go("segments/photos")
    fails_until(tab.rows("Segments", "failed broken"))


def test_a_stuck_tick_is_shown_above_every_view(tab: Tab, cluster: Backend) -> None:
    proxy = join(cluster, "PROXY", MARKUP)
    tab.go("jobs")
    expect(tab.page.get_by_role("banner")).to_contain_text("healthy")

    expect(tab.troubles).to_contain_text("Reads are blocked because the time tick of the proxies")
    expect(tab.page).to_have_title("⚠ Jobs · Quorate")
    tab.troubles.get_by_role("link").click()
    expect(tab.findings).to_contain_text(f"Restart {MARKUP}, or run quorate participant remove {proxy}")
    tab.go("segments")
    expect(column(tab, "Ticks", "State")).to_have_text(["stuck", ""])
    tab.fits("stuck")

    def catches_up() -> bool:
        beat(cluster, proxy, tick=beat(cluster, proxy)["now"])
        return tab.troubles.inner_text() == ""

    until("the end of the warning", catches_up)


def test_a_tick_that_is_stuck_at_one_look_is_no_trouble(tab: Tab, cluster: Backend) -> None:
    """From altered answers, in which a channel is the culprit."""
    unread = {"collection": create(cluster, "photos", 2)["id"], "channel": 1, "epoch": "0"}
    stuck = cluster.call("/v2/ticks/get")
    stuck["writers"].update(unread=unread, lag_ms="300000", stuck=True)
    held: list[Route] = []
    tab.page.route("**/v2/ticks/get", lambda route: held.append(route))
    tab.go("segments")

    until("the first look", lambda: tab.main.inner_text() and held)
    held.pop().fulfill(json=stuck)
    expect(column(tab, "Ticks", "Lag")).to_have_text(["", "5 min"])
    expect(column(tab, "Ticks", "State")).to_have_count(0)

    until("the second look", lambda: tab.main.inner_text() and held)
    held.pop().fulfill(json=stuck)
    expect(tab.rows("Ticks", "stuck")).to_contain_text("channel 1 of photos")


def test_a_cluster_below_level_10_shows_its_segments(tab: Tab, cluster: Backend) -> None:
    cluster.collection("photos", "", [0.25])
    cluster.call("/v1/participants/register", role="PARTICIPANT_ROLE_WRITER", name="old", ttl_ms=60_000)
    quorate(cluster, "level hold 9")
    until("level 9", lambda: cluster.call("/v1/cluster/status")["feature_level"] == 9)

    tab.go("segments")
    expect(tab.rows("Ticks", "writers")).to_contain_text("(old)")
    tab.go("segments/photos")
    expect(fact(tab, "Loaded")).to_have_text("no")
    expect(tab.rows("Segments")).to_contain_text("25 %")


def test_an_older_leader_leaves_the_rest_of_the_views(tab: Tab, cluster: Backend) -> None:
    """From altered answers: a master refuses the reads that its leader does not know."""
    cluster.collection("photos", "", [0.25])
    overview = cluster.call("/v1/overview/get")
    overview["masters"][0]["status"].update(feature_level=9, program_level=9)
    tab.page.route("**/v1/overview/get", lambda route: route.fulfill(json=overview))
    refusal = {"code": 3, "message": "the cluster is at feature level 9, and this needs 10"}
    for path in ADDED_READS:
        tab.page.route(f"**/v2/{path}", lambda route: route.fulfill(status=400, json=refusal))
    tab.expected = ["400"]

    for route, title in {"segments": "Segments", "segments/photos": "Segments of photos"}.items():
        tab.go(route)
        expect(tab.main.locator("h1")).to_have_text(title)
        expect(tab.main.locator("h2")).to_have_text(["Collections", "Segments"])
        expect(tab.main.locator(".notice, .facts")).to_have_count(0)
    tab.page.wait_for_event("request", lambda request: request.url.endswith("/v1/overview/get"))
    assert "/v2/ticks/get" not in tab.asked


def test_a_long_list_of_channels_is_read_in_parts(tab: Tab, cluster: Backend) -> None:
    for number in range(5):
        create(cluster, f"wide{number}", 250)
    tab.go("segments")
    tab.shows("10 of 1,000", "Only the first 1,000")
    tab.click("Load more")
    tab.search("wide4")
    tab.shows("10 of 250")


def test_routes_are_followed_and_those_of_a_huge_collection_are_not(tab: Tab, cluster: Backend) -> None:
    photos = create(cluster, "photos")
    quorate(cluster, "tick configure --reservation 500ms")
    for _ in range(6):
        store(cluster, photos, 200)
    node = join_node(cluster, "only")
    quorate(cluster, "collection load photos")
    while cluster.call("/v2/collections/describe", name="photos")["statistics"]["served"] != "1200":
        obey(cluster, node)

    tab.go("segments/photos?q=only")
    tab.click("Load more")
    tab.shows("50 of 1,200")
    with tab.page.expect_response("**/v2/routes/get") as later:
        assert "/v2/segments/get" not in tab.asked
    assert later.value.json()["routes"] == []

    # From an altered answer: a million segments would take the test too long.
    huge = cluster.call("/v2/collections/describe", name="photos")
    huge["statistics"]["flushed"] = "1000000"
    tab.page.route("**/v2/collections/describe", lambda route: route.fulfill(json=huge))
    tab.page.goto("about:blank")
    tab.asked.clear()
    tab.go("segments/photos")
    tab.click("Next")
    tab.shows("100 of 1,000")
    expect(column(tab, "Segments", "Served by")).to_have_text(["only"] * 50)
    assert "/v2/routes/get" not in tab.asked
