"""`quorate simulate`: its inputs, its verdicts and its reports. test_stories.py compares it with real processes."""

import json
import pathlib
import re
import shutil
from xml.etree import ElementTree

import pytest
from fleet import has, started
from members import run
from programs import PROGRAM, ROOT

SHOP = ("jobs", "--fleet", "fleet.toml")
WEB = {"id": "web", "type": "service", "command": ["sleep", "1000"], "tasks": 2, "update": {"healthy_for": "3s"}}
THREE = {"machines": [{"name": "m", "count": 3, "slots": 2}]}


@pytest.fixture(autouse=True)
def in_the_example(tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(ROOT / "docs/examples/shop", tmp_path / "docs/examples/shop"))


def file(name, content):
    pathlib.Path(name).write_text(content if isinstance(content, str) else json.dumps(content))
    return name


def simulate(*words, code=0):
    done = run(PROGRAM, "-o", "json", "simulate", *words, check=False)
    assert done.returncode == code, done.stderr
    return json.loads(done.stdout)


def play(jobs, *events, fleet=THREE):
    applied = [file("jobs.json", jobs)] if jobs else []
    return simulate(*applied, "--fleet", file("own.json", fleet), "--story", file("story.json", {"events": events}))


def service(report, name="web"):
    return next(it for it in report["services"] if it["name"] == name)


def course(report, name="web"):
    return [service(report, name)[key] for key in ("before", "fewest", "after")]


@pytest.mark.parametrize(
    ("page", "heading"),
    [
        ("README.md", "## Try your failures"),
        pytest.param("docs/guides/failure-testing.md", None, marks=pytest.mark.stage("extended")),
    ],
)
def test_the_manual_shows_what_the_commands_print(page, heading, tmp_path):
    text = (ROOT / page).read_text()
    text = text.partition(heading)[2].partition("\n## ")[0] if heading else text
    script, shown = ("".join(re.findall(rf"```{kind}\n(.*?)```", text, re.DOTALL)) for kind in ("sh", "text"))

    assert shown
    has(
        run("bash", "-ec", f'quorate() {{ "$0" "$@"; }}; cd "$1"; {script}', PROGRAM, tmp_path).stdout,
        *shown.splitlines(),
    )


def test_the_files_of_the_manual_are_taken():
    fleet, story = re.findall(r"```toml\n(.*?)```", (ROOT / "docs/guides/failure-testing.md").read_text(), re.DOTALL)

    assert course(simulate("jobs", "--fleet", file("small.toml", fleet)), "cart") == [2, 2, 2]
    assert [it["met"] for it in simulate(*SHOP, "--story", file("story.toml", story))["expectations"]] == [True, True]


def test_each_kind_of_expectation_is_met_and_missed():
    verdicts = {
        "web keeps 2": True,
        "web keeps 3": False,
        "* keeps 1": False,
        "* is whole": True,
        "web is whole within 15s": True,
        "web is whole within 10s": False,
        "web is not preempted": True,
        "report is not preempted": False,
        "nothing is preempted": False,
        "cart does not wait": True,
        "Nothing waits": False,
    }
    report = simulate(
        *SHOP, "--lose", "zone=a", "--junit", "report.xml", *(f"--expect={text}" for text in verdicts), code=1
    )

    assert {it["expected"]: it["met"] for it in report["expectations"]} == verdicts
    assert {
        case.get("name"): case.find("failure") is None for case in ElementTree.parse("report.xml").iter("testcase")
    } == verdicts
    simulate(*SHOP, "--expect", "* keeps 3")
    simulate(*SHOP, "--lose", "a,b", "--expect", "web is whole", code=1)


def test_a_lost_task_is_back_after_the_lease_the_grace_and_its_start():
    fleet = {**THREE, "executor": {"ttl": "20s", "grace": "3s"}, "times": {"jobs": {"web": {"start": "30s"}}}}
    report = play(WEB, {"lose": "m-1"}, fleet=fleet)

    assert 52_500 <= service(report)["whole_after_ms"] <= 53_100
    has(" ".join(report["assumed"]), "A task of web starts in 30s", "a lease of 20s and a grace of 3s")


def test_a_change_takes_a_slow_service_down_unless_it_has_a_health_check():
    for check, fewest in ({}, 0), ({"health": {"command": "true"}}, 1):
        change = {"apply": file("new.json", {**WEB, **check, "command": "other"})}
        assert course(play({**WEB, **check}, change, fleet={**THREE, "times": {"start": "10s"}})) == [2, fewest, 2]


def test_the_story_waits_for_what_will_still_happen():
    patient = {**WEB, "disconnect": {"replace_after": "1m"}}
    assert 60_000 < service(play(patient, {"lose": "m-1"}))["whole_after_ms"] < 80_000
    assert course(play(patient, {"cut": "m-1"})) == [2, 2, 2]

    filler = {"id": "filler", "command": "true", "tasks": 4}
    assert service(play([WEB, filler], {"lose": "m-1"}))["whole_after_ms"] is None
    assert (
        40_000
        < service(play([WEB, filler], {"lose": "m-1"}, fleet={**THREE, "times": {"run": "40s"}}))["whole_after_ms"]
        < 43_000
    )

    assert course(play(WEB, {"drain": "m", "deadline": "30s"})) == [2, 0, 0]
    assert course(play(WEB, {"drain": "m"}, fleet={**THREE, "executor": {"heartbeat": "2s"}})) == [2, 0, 0]
    assert 3_599_000 < play(filler, {"drain": "m"})["drain_deadline_ms"] < 3_601_000
    assert course(play({**WEB, "update": {"order": "start-first"}}, {"drain": "m-1"})) == [2, 2, 2]


def test_a_change_that_finds_no_room_is_not_rolled_out_and_says_why():
    cluster = (file("web.json", WEB), "--fleet", file("own.json", THREE), "--expect", "web is rolled out")
    simulate(*cluster, "--apply", file("new.json", {**WEB, "command": "other"}))

    greedy = {**WEB, "resources": {"gpu": 1}, "update": {"deadline": "20s"}}
    report = simulate(*cluster, "--apply", file("new.json", greedy), code=1)
    has(json.dumps(report["events"]), "a task waits: no executor fits", "gpu", "back at version 1")


def test_a_system_job_lacks_no_task_on_a_machine_that_is_gone():
    report = play({"id": "web", "type": "system", "command": "true"}, {"lose": "m-1"}, {"drain": "m-2"})

    assert (course(report), service(report)["whole_after_ms"]) == ([3, 1, 1], 0)


def test_an_operator_waits_for_the_masters():
    events = play(WEB, {"masters_away": "3s"}, {"at": "1s", "drain": "m-1"})["events"]

    assert [it["text"] for it in events if not it["job"]] == [
        "the masters are away",
        "the masters are back",
        "m-1 is drained",
    ]


def test_channels_segments_and_sources_move():
    machines = [{"name": "m", "count": 3, "writer": True, "worker": True, "query_node": "8GiB"}]
    fleet = {"machines": machines, "sources": 2, "collections": {"photos": {"channels": 6, "segments": 9}}}

    lost = play(None, {"lose": "m-1"}, fleet=fleet)
    assert [course(lost, name) for name in ("@channels", "@segments", "@sources")] == [[6, 4, 6], [9, 6, 9], [2, 1, 2]]
    assert course(play(None, {"drain": "m-1"}, {"at": "10s", "lose": "m-1"}, fleet=fleet), "@segments") == [9, 9, 9]
    assert course(play(None, {"cut": "m-1,m-2"}, fleet=fleet), "@sources") == [2, 0, 1]


@pytest.mark.parametrize("saved", ["miss.toml", "next/miss.yaml"])
def test_a_miss_is_shrunk_to_what_it_needs_and_replays(saved):
    cluster = (file("web.json", WEB), "--fleet", file("own.json", THREE))
    budget = ("--budget", "lose 1 machine", "--budget", "masters away 2s")
    search = (
        *cluster,
        "--apply",
        file("new.json", {**WEB, "command": "other"}),
        "--seeds",
        20,
        *budget,
        "--expect",
        "web keeps 1",
    )

    found = simulate(*search, "--save", saved, code=1)
    assert [sorted(event) for event in found["search"]["shortest"]["events"]] == [["apply", "at"], ["at", "lose"]]
    assert 0 < found["search"]["misses"][0] < 20
    assert simulate(*search, code=1) == found

    replayed = simulate(*cluster, "--story", saved, code=1)
    assert (replayed["services"], replayed["placed"]) == (found["services"], found["placed"])
    assert simulate(*cluster, "--seeds", 10, *budget, "--expect", "web keeps 1")["search"]["fewest"] == {"web": 1}


def test_the_page_plots_each_service_and_keeps_text_as_text():
    simulate(*SHOP, "--apply", shutil.copy("next/web.toml", "<img src=x>.toml"), "--html", "page.html")
    page = pathlib.Path("page.html").read_text()

    assert re.findall(r'aria-label="(.*?)"', page) == ["web: 3 of 4 at the fewest", "cart: 2 of 2 at the fewest"]
    assert "&lt;img src=x&gt;" in page and "<img" not in page


@pytest.mark.parametrize(
    ("flag", "text", "error"),
    [
        (
            "--fleet",
            '[[machines]]\nname = "a"\nslots = 1\nlables = {}',
            "line 4: machines[0].lables: there is no such key; is it `labels`?",
        ),
        ("--fleet", '\n[[machines]]\nname = "a"', "line 2: machines[0]: slots is missing"),
        (
            "--fleet",
            "machines:\n- {name: a, slots: 1}\n- {name: a, slots: 2}",
            "line 3: machine a: another one has this name",
        ),
        (
            "--fleet",
            "machines: {name: a, slots: 1}\nexecutor: {grace: 10ms}",
            "line 2: executor: executor.grace is 10ms",
        ),
        (
            "--story",
            "events:\n- lose: zone=c",
            "line 2: events[0].lose: `zone=c` means no machine: the values of zone are a, b",
        ),
        ("--story", "events:\n- {lose: a, drain: b}", "line 2: events[0]: it must have exactly one of"),
        ("--story", "events:\n- {apply: next, for: 1s}", "line 2: events[0].for: only lose, cut, isolate, drain"),
        ("--story", "events:\n- add: a-1", "line 2: a-1 runs already"),
        ("--story", "events:\n- apply_failing: jobs/web.toml", "line 2: jobs/web.toml starts no new version"),
        ("--story", "duration: 1s\nevents:\n- {at: 2s, lose: a}", "line 3: at is 2s: the story ends at 1s"),
        ("--story", "expect:\n- wep keeps 1", "line 2: `wep keeps 1` is about no service; the services are cart, web"),
        ("--story", "budget: lose 1 zone", "line 1: budget: it is tried only in a search"),
    ],
)
def test_bad_input_is_named_with_its_line(flag, text, error):
    done = run(PROGRAM, "simulate", *(SHOP if flag == "--story" else ()), flag, file("bad", text), check=False)

    assert (done.returncode, done.stdout) == (2, "")
    has(done.stderr, f"bad, {error}")


def test_no_report_overwrites_an_input():
    has(
        run(PROGRAM, "simulate", *SHOP, "--html", "jobs/web.toml", check=False).stderr,
        "jobs/web.toml is also an input file",
    )


def test_a_cluster_and_its_backup_are_only_read_and_keep_their_secrets(monkeypatch):
    with started() as fleet:
        fleet.agent("old")
        fleet("kv put token hunter2")
        fleet.apply(**WEB, secrets=[{"variable": "TOKEN", "key": "token"}], environment={"PLAIN": "hunter2"})
        fleet.agent("new")
        fleet("snapshot save backup")
        before = fleet.json("job show web")["tasks"]

        for origin in "--cluster", "--backup=backup":
            flags = [origin, "--endpoints", fleet.endpoints] if origin == "--cluster" else [origin]
            assert [it["machine"] for it in simulate(*flags)["placed"]] == ["old", "old"]

            report = simulate(*flags, "--lose", "old")
            assert (course(report), [it["machine"] for it in report["placed"]]) == ([2, 0, 2], ["new", "new"])
            assert "hunter2" not in json.dumps(report)
        assert fleet.json("job show web")["tasks"] == before

        fleet("role add planner")
        for user in "root", "planner":
            fleet(f"user add {user} --role {user}", "a-password")
        fleet("auth enable")
        monkeypatch.setenv("QUORATE_PASSWORD", "a-password")

        # Version 0.4.0 advised this grant, and it still works.
        fleet("--user root role grant planner read keys /_frame/")
        has(fleet("--user planner simulate --cluster --drain old"), "old is drained")


def test_what_is_wrong_with_a_cluster_stays_so():
    with started() as fleet:
        fleet.agent("only")
        fleet.apply(**WEB)
        fleet.apply(id="broken", type="service", command="exit 1", health={"command": "false"}, code=1)
        fleet("executor drain only --keep-running")

        report = fleet.json("simulate --cluster --duration 1s")
        assert (course(report), course(report, "broken"), report["drain_deadline_ms"]) == ([2, 2, 2], [0, 0, 0], None)
        has(" ".join(report["assumed"]), "The tasks of broken fail in the cluster")


def test_a_job_file_that_changes_or_preempts_a_real_job_is_judged():
    api = {**WEB, "id": "api", "tasks": 1, "project": "low", "update": {"healthy_for": "10ms"}}
    with started() as fleet:
        fleet.agent("only")
        fleet("project set low --priority -1 --preemptible=true")
        fleet.apply(**api)
        fleet.apply("", id="once", command="sleep 1000")
        fleet("snapshot save backup")

        for origin in ("--cluster", "--endpoints", fleet.endpoints), ("--backup=backup",):

            def judged(job, *flags, code=0, origin=origin):
                return simulate(*origin, file("given.json", job), "--expect=api keeps 1", *flags, code=code)

            assert judged(api)["events"] == []
            assert course(judged({**api, "tasks": 2}), "api") == [1, 1, 2]

            changed = judged({**api, "command": "other"}, code=1)
            assert course(changed, "api") == [1, 0, 1]
            has(changed["events"][0]["text"], "the file of api differs")

            assert course(judged(WEB)) == [2, 2, 2]
            greedy = judged({**WEB, "tasks": 7}, "--expect=web does not wait", code=1)
            assert [(it["job"], it["by"]) for it in greedy["preempted"]] == [("api", "web")]
            assert course(greedy, "api") == [1, 0, 0]

        # The shrunk scenario does not repeat the change, which comes from the arguments.
        change = ("--backup=backup", file("given.json", {**api, "command": "other"}))
        simulate(*change, "--seeds=2", "--budget=masters away 1s", "--expect=api keeps 1", "--save=miss.toml", code=1)
        assert course(simulate(*change, "--story=miss.toml", code=1), "api") == [1, 0, 1]

        file("once.json", {"id": "once", "command": "other"})
        has(fleet("simulate --cluster once.json", code=2), "job once differs")
