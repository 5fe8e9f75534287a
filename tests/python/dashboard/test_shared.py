"""Tests that share a cluster of three masters and two executors."""

import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote

import pytest
from backend import Backend, b64, until
from playwright.sync_api import Route, expect
from tab import Tab

MARKUP = "\"'><img src=x onerror=alert(1)><b>&amp;"


def fill(cluster: Backend) -> None:
    cluster.leader()
    cluster.start_executor("worker-a", "zone=north,disk=fast")
    cluster.start_executor(MARKUP, f"note={MARKUP}")
    until("both executors", lambda: cluster.executor("worker-a") and cluster.executor(MARKUP))
    cluster.submit("web", "sleep", "86400", type="JOB_TYPE_SERVICE", tasks=2)
    cluster.submit("hello", "sh", "-c", "echo greetings from $QUORATE_TASK", tasks=2)
    cluster.submit("broken", "sh", "-c", "echo cannot open the table >&2; exit 3")
    cluster.submit("too-large", "true", slots_per_task=100)
    cluster.collection("photos", "What users have uploaded", [0.25, 0.5])
    cluster.put("app/owner", "me", cluster.call("/v3/lease/grant", ID="255", TTL="3600")["ID"])


@pytest.fixture(scope="module")
def cluster():
    """Three masters, which the tests of this file share, in their order."""
    with Backend(3) as three:
        fill(three)
        yield three


def test_executors_are_shown_and_drained(tab: Tab, cluster: Backend) -> None:
    tab.go("executors")
    expect(tab.rows("Registered", "web")).to_have_count(2)
    tab.search("zone=north")
    expect(tab.rows("Registered")).to_have_count(1)
    tab.page.get_by_role("link", name="worker-a").click()
    expect(tab.rows("Tasks", "web")).to_be_visible()
    tab.act(tab.main, "Drain", "/v1/fleet/drain")
    assert cluster.executor("worker-a")["drain"] == "EXECUTOR_DRAIN_MOVING"
    tab.go("executors")
    tab.act(tab.rows("Registered", "worker-a"), "Undrain", "/v1/fleet/drain")
    expect(tab.rows("Registered", "worker-a")).to_contain_text("ready")


def test_jobs_have_output_and_reasons(tab: Tab, cluster: Backend) -> None:
    tab.go("jobs?state=failed")
    expect(tab.rows("Submitted")).to_have_count(1)
    tab.page.get_by_role("link", name="broken").click()
    tab.shows("Failure reason")
    expect(tab.rows("Tasks")).to_contain_text("exit code 3")
    expect(tab.page.locator("#output")).to_have_text("cannot open the table")
    tab.go("jobs/too-large")
    tab.shows("The task has not started")
    expect(tab.rows("Tasks")).to_contain_text("slots")
    tab.go("jobs/hello")
    tab.shows("greetings from 0")
    tab.click("Output", tab.rows("Tasks").last)
    tab.shows("greetings from 1")


def test_a_job_is_followed_canceled_and_deleted(tab: Tab, cluster: Backend) -> None:
    tab.expected = ["404"]
    source = cluster.directory / "lines"
    source.write_text("a line\n" * 200)
    cluster.submit("talker", "tail", "-n", "+1", "-f", str(source))
    until("its start", lambda: cluster.state("talker") == "running")
    tab.go("jobs/talker")
    output = tab.page.locator("#output")
    until("the end of the output", lambda: output.evaluate("box => box.scrollTop > 100"))
    output.evaluate("box => box.scrollTop = 40")
    with source.open("a") as lines:
        lines.write("one more\n")
    expect(output).to_contain_text("one more")
    assert output.evaluate("box => box.scrollTop") == 40
    tab.act(tab.main, "Cancel", "/v1/jobs/cancel")
    tab.act(tab.main, "Delete", "/v1/jobs/delete")
    expect(tab.rows("Submitted", "hello")).to_be_visible()
    expect(tab.rows("Submitted", "talker")).to_have_count(0)


def test_a_refresh_keeps_focus_selection_and_scroll(tab: Tab, cluster: Backend) -> None:
    tab.page.set_viewport_size({"width": 1280, "height": 300})
    tab.go("jobs")
    cancel = tab.rows("Submitted", "web").get_by_role("button")
    cancel.focus()
    tab.rows("Submitted", "hello").locator("code").evaluate("code => getSelection().selectAllChildren(code)")
    scrolled = tab.page.evaluate("scrollY")
    cluster.submit("newcomer", "true")
    expect(tab.rows("Submitted").first).to_contain_text("newcomer")
    expect(cancel).to_be_focused()
    assert "greetings" in tab.page.evaluate("getSelection().toString()")
    assert tab.page.evaluate("scrollY") >= scrolled > 0


def test_a_hidden_tab_asks_nothing_and_catches_up(tab: Tab, cluster: Backend) -> None:
    tab.go("jobs")
    tab.shows("hello")
    tab.set_hidden(True)
    tab.page.evaluate("() => { const real = fetch; window.calls = 0; window.fetch = (...all) => (calls++, real(...all)); }")
    until("the end of its watch", lambda: cluster.call("/v1/overview/get")["masters"][0]["watches"] == "0")
    cluster.submit("unseen", "true")
    with tab.page.context.new_page() as visible:
        visible.goto(cluster.url())
        for _ in range(2):
            visible.wait_for_event("request", lambda request: request.url.endswith("/v1/overview/get"))
    assert tab.page.evaluate("calls") == 0
    tab.set_hidden(False)
    tab.shows("unseen")
    assert tab.asked.count("/v2/jobs/list") == 1


def test_segments_are_shown_and_sealed(tab: Tab, cluster: Backend) -> None:
    tab.go("segments/photos")
    expect(tab.rows("Segments", "growing")).to_contain_text(["25 %", "50 %"])
    tab.act(tab.main, "Seal", "/v1/segments/seal")
    expect(tab.outcome).to_contain_text("Sealed 2 segments")
    expect(tab.rows("Segments", "growing")).to_have_count(0)


def test_participants_are_shown_with_their_ticks(tab: Tab, cluster: Backend) -> None:
    proxy = cluster.call("/v1/participants/register", role="PARTICIPANT_ROLE_PROXY", name=MARKUP, ttl_ms=60_000)
    tick = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime((int(proxy["tick"]) >> 18) // 1000))

    tab.go("segments")
    expect(tab.rows("Participants").locator("td")).to_have_text([MARKUP, proxy["id"], "proxy", tick])


def test_keys_leases_and_watches(tab: Tab, cluster: Backend) -> None:
    binary = b"raw/\xff\xff\xfe\x00"
    cluster.put(binary, "grün\u202e")
    tab.go("keys")
    tab.page.get_by_role("link", name=r"raw/\xff\xff\xfe\x00").click()
    tab.shows(r"grün\u{202e}")
    cluster.put(binary, "blue")
    tab.shows("blue")
    tab.act(tab.main, "Delete", "/v3/kv/deleterange")
    assert not cluster.has(binary)

    # An id that JavaScript's numbers cannot hold.
    cluster.put("held", "", cluster.call("/v3/lease/grant", ID=str(0x7000000000000001), TTL="600")["ID"])
    tab.go("leases")
    expect(tab.rows("Granted", "7000000000000001")).to_contain_text("of 10 min")
    tab.page.get_by_role("link", name="7000000000000001").click()
    expect(tab.rows("Keys")).to_have_text("held")
    tab.act(tab.main, "Revoke", "/v3/lease/revoke")
    assert not cluster.has("held") and cluster.has("app/owner")

    with cluster.open("/v3/watch", create_request={"key": b64("held")}):
        tab.go("watches")
        expect(tab.page.locator('td[data-title="Watches"]')).to_have_text(["1", "0", "0"])


def test_the_keyboard_is_enough(tab: Tab, cluster: Backend) -> None:
    cluster.submit("typed-1", "true", slots_per_task=100)
    tab.go("cluster")
    tab.press("3")
    tab.shows("typed-1")
    tab.press("j", "j", "ArrowDown", "k")
    expect(tab.rows("Submitted").nth(1)).to_be_focused()
    tab.press("/", *"typed-1", "Enter", "Enter")
    tab.shows("Job typed-1")
    tab.press("Escape")
    expect(tab.rows("Submitted")).to_have_count(1)
    tab.press("j", "Tab", "Tab")
    # A second Enter must not mean yes.
    for declines in ["Escape", "Enter"]:
        tab.press("Enter")
        expect(tab.dialog).to_contain_text("Cancel job typed-1?")
        tab.press(declines)
        expect(tab.rows("Submitted").get_by_role("button")).to_be_focused()
    assert cluster.state("typed-1") == "created"
    tab.press("Enter", "Tab", "Enter")
    expect(tab.rows("Submitted")).to_contain_text("canceled")


def test_no_text_becomes_markup(tab: Tab, cluster: Backend) -> None:
    def is_text(*selectors: str) -> None:
        for selector in selectors:
            expect(tab.page.locator(selector, has_text=MARKUP).first).to_be_visible()
        assert tab.page.locator("b, [onerror], [src=x]").count() == 0

    place = cluster.directory / MARKUP
    place.mkdir()
    cluster.submit("markup-output", "echo", MARKUP, working_directory=str(place))
    cluster.submit("markup-reason", MARKUP)
    cluster.collection("markup", MARKUP, [0.125])
    cluster.put(MARKUP, MARKUP, "255")
    until("both jobs", lambda: (cluster.state("markup-output"), cluster.state("markup-reason")) == ("finished", "failed"))
    for route in ["jobs", "jobs/markup-reason"]:
        tab.go(route)
        # Commands and reasons escape the quotes.
        expect(tab.rows("Submitted" if route == "jobs" else "Tasks").first).to_contain_text(MARKUP[2:])
        is_text()
    for route, selectors in {
        "executors": ["td a", "td[data-title=Labels]"],
        f"executors/{cluster.executor(MARKUP)['id']}": ["dd"],
        "jobs/markup-output": ["#output", "dd"],
        f"jobs?q=no{quote(MARKUP)}": [".empty"],
        "segments": ["td[data-title=Description]"],
        "leases/255": ["[aria-label=Keys] a"],
        "keys": ["[aria-label=Stored] a"],
        f"keys/{quote(b64(MARKUP), safe='')}": ["h1", "pre"],
    }.items():
        tab.go(route)
        is_text(*selectors)
    tab.click("Delete")
    is_text("dialog")
    tab.click("Yes, delete")
    is_text("#outcome")


def test_light_dark_and_narrow(tab: Tab, cluster: Backend) -> None:
    def is_dark() -> bool:
        colors = tab.page.evaluate("['backgroundColor', 'color'].map(name => getComputedStyle(document.body)[name])")
        back, text = (sum(map(int, re.findall(r"\d+", color))) / 3 for color in colors)
        assert abs(back - text) > 150, colors
        return back < text

    for route, table in {
        "cluster": "Masters",
        "executors": "Registered",
        "jobs": "Submitted",
        "jobs/broken": "Tasks",
        "segments": "Segments",
        "keys": "Stored",
        "leases": "Granted",
        "leases/255": "Keys",
        "watches": "Watches per master",
    }.items():
        tab.go(route)
        expect(tab.rows(table).first).to_be_visible()
        for look, width in [("light", 1280), ("dark", 1280), ("narrow", 375)]:
            tab.page.emulate_media(color_scheme="dark" if look == "dark" else "light")
            tab.page.set_viewport_size({"width": width, "height": 800})
            tab.shot(f"{look}-{route.replace('/', '-')}")
            assert tab.page.evaluate("document.documentElement.scrollWidth") <= width, f"{route} is too wide"
            assert is_dark() == (look == "dark")
    tab.click("Theme: auto")
    tab.click("Theme: light")
    tab.page.reload()
    assert is_dark()
    tab.click("Theme: dark")
    assert not is_dark()


def test_another_origin_is_refused(tab: Tab, cluster: Backend) -> None:
    class Elsewhere(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(f'<form method="post" action="{cluster.url()}{self.path}"><button>Send</button></form>'.encode())

    tab.expected = ["403", "404", "ERR_BLOCKED_BY_RESPONSE"]
    with ThreadingHTTPServer(("127.0.0.1", 0), Elsewhere) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        for path in ["/v1/key-value-store/put", "/v3/kv/put"]:
            tab.page.goto(f"http://127.0.0.1:{server.server_port}{path}")
            # A browser sends both without asking the server first. Only the form gets to see its answer.
            send = "key => fetch(document.forms[0].action, {method: 'POST', mode: 'no-cors', body: JSON.stringify({key})}).catch(() => {})"
            tab.page.evaluate(send, b64("foreign"))
            with tab.page.expect_navigation() as response:
                tab.click("Send")
            assert response.value.status == 403
        server.shutdown()
    assert not cluster.has("foreign")


def test_warnings_and_refusals_from_altered_answers(tab: Tab, cluster: Backend) -> None:
    """What a real cluster cannot be made to show at a chosen moment."""
    overview = cluster.call("/v1/overview/get")
    _, second, third = overview["masters"]
    second["status"].update(applied_index="1", alarms=[MARKUP])
    third.update(disk_used_bytes=str(950 << 20), disk_quota_bytes=str(1 << 30))
    tab.page.route("**/v1/overview/get", lambda route: route.fulfill(json=overview))
    tab.go("cluster")
    tab.shows(" behind", "950 MiB of 1 GiB", MARKUP)
    tab.shot("warnings")

    tab.expected = ["429"]
    held: list[Route] = []
    tab.page.route("**/v2/jobs/list", lambda route: held.append(route) if len(held) < 2 else route.continue_())
    tab.page.route("**/v3/watch", lambda route: route.fulfill(status=429, json={"code": 8, "message": "too many watches"}))
    tab.go("jobs")
    until("the request", lambda: re.search("Loading…|not responded yet", tab.main.inner_text()) and bool(held))
    held[0].fulfill(status=429, json={"code": 8, "message": MARKUP})
    until("the refusal, and another try", lambda: f"Limit exceeded. {MARKUP}" in tab.main.inner_text() and len(held) == 2)
    held[1].continue_()
    tab.shows("hello", "new jobs may appear late")
    cluster.submit("unwatched", "true")
    tab.shows("unwatched")


def test_the_leader_is_changed_and_killed(tab: Tab, cluster: Backend) -> None:
    """The last one, since it leaves no majority."""
    tab.expected = ["503"]
    old = cluster.leader()
    new, other = (node for node in cluster.ports if node != old)
    leads = tab.rows("Masters").filter(has=tab.page.get_by_text("leader", exact=True))
    tab.go("cluster", old)
    expect(leads).to_contain_text(f"{old} (this master)")
    expect(tab.rows("Versions and storage", "free")).to_have_count(3)
    tab.act(tab.rows("Masters").nth(new - 1), "Make leader", "/v1/cluster/transfer-leader")
    expect(leads).to_have_attribute("data-key", str(new))
    cluster.kill(new)
    expect(tab.findings).to_contain_text(f"cannot reach master {new}")
    expect(leads).to_have_attribute("data-key", re.compile(f"{old}|{other}"))
    cluster.kill(other)
    expect(tab.findings).to_contain_text("The cluster has no leader")
    expect(tab.page).to_have_title("⚠ Cluster · Quorate")
    tab.shot("no-leader")

    # The user's rights cannot be read without a leader, and the masters are shown nevertheless.
    tab.page.reload()
    expect(tab.rows("Masters")).to_have_count(3)
    tab.shows("Your permissions could not be loaded")
