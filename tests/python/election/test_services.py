"""The library: its example service under faults, and the programs of docs/guides/election.md."""

import base64
import json
import os
import re
import signal
import sys
import textwrap

import pytest
from golang import build_go
from members import SOON, Running, run, wait_until
from programs import EXAMPLES, PROGRAM, ROOT
from stores import ETCDCTL, KEY, Cable, Store, both

SOURCES = ROOT / "net/election/examples"


def works(store: Store, after: int = 0) -> tuple[int, str]:
    """Waits for a write of a later reign."""

    def written() -> tuple[int, str] | None:
        token, name = (store.get("scheduler/work") or {"value": "0 nobody"})["value"].split()
        return (int(token), name) if int(token) > after else None

    return wait_until(f"a leader after {after}", written)


def accepted(watch: Running) -> list[int]:
    """Goes through all that the store has applied. Returns the tokens that have written."""
    lines = watch.says(base64.b64encode(b"scheduler/zend").decode()).splitlines()
    leader: tuple[int, bytes] | None = None
    tokens = []
    for event in (event["kv"] for line in lines for event in json.loads(line)["Events"]):
        key, value = (base64.b64decode(event.get(field, "")) for field in ("key", "value"))
        if key == KEY.encode():
            leader = (event["mod_revision"], value) if value else None
        elif key == b"scheduler/work":
            token, name = value.split()
            assert leader and leader[0] == int(token) and name in leader[1], f"{value!r} is written under {leader}"
            tokens.append(int(token))
    assert tokens == sorted(tokens)
    return sorted(set(tokens))


def test_two_copies_never_both_act_while_they_are_stopped_cut_off_and_killed() -> None:
    for program in both():
        with Store(program) as store:
            watch = store.start(ETCDCTL, "--endpoints", store.address, *"watch --prefix scheduler/ --rev 1 -w json".split())
            cables = {name: store.enter_context(Cable(store.first.port)) for name in ("one", "two")}
            copies = {name: store.start(EXAMPLES / "scheduler", cable.address, name) for name, cable in cables.items()}
            token, name = works(store)
            faults = ("stop", "cut", "interrupt", "stop", "kill")
            for fault in faults:
                old, copy = (token, name), copies[name]
                if fault == "cut":
                    cables[name].whole.clear()
                else:
                    copy.process.send_signal({"stop": signal.SIGSTOP, "interrupt": signal.SIGINT, "kill": signal.SIGKILL}[fault])
                while name == old[1]:
                    token, name = works(store, token)
                if fault in ("stop", "cut"):
                    copy.process.send_signal(signal.SIGCONT)
                    # It needs no answer for that.
                    copy.says(f"has stopped with token {old[0]}")
                    cables[old[1]].whole.set()
                else:
                    copy.process.wait(SOON)
                    copies[old[1]] = store.start(EXAMPLES / "scheduler", cables[old[1]].address, old[1])
                # On a busy machine a reign may end by itself.
                wait_until("its router knows the leader", lambda: re.findall("the leader is (.*)", copies[old[1]].output())[-1:] == [works(store)[1]])
                token, name = works(store)
            store.etcdctl("put", "scheduler/zend", "x")
            assert len(accepted(watch)) > len(faults)


def test_an_embedded_leader_follows_that_of_etcd() -> None:
    with Store(size=3) as store:
        for member in store.cluster.members:
            store.start(EXAMPLES / "scheduler", member.url, member.name, "embedded")
        wait_until("the copy beside the leader works", lambda: works(store)[1] == store.cluster.leader().name)
        heir = store.cluster.follower()
        store.etcdctl("move-leader", f"{int(heir.call('maintenance/status')['header']['member_id']):x}")
        wait_until("the copy beside the new leader works", lambda: works(store)[1] == heir.name)


@pytest.mark.parametrize("with_go", [False, pytest.param(True, marks=pytest.mark.stage("extended"))], ids=["without-go", "with-go"])
def test_the_programs_of_the_page_exclude_each_other_and_are_fenced(with_go: bool) -> None:
    page = (ROOT / "docs/guides/election.md").read_text()
    for language, end in (("rust", "rs"), ("go", "go"), ("python", "py")):
        lines = re.findall(f"```{language}\n(.*?)```", page, re.DOTALL)[0]
        source = (SOURCES / f"plan.{end}").read_text()
        assert len(lines.splitlines()) <= 10 and any(textwrap.indent(lines, by) in source for by in ("", "\t", "    ")), language
    os.environ["no_proxy"] = "127.0.0.1"
    programs: dict[str, list[object]] = {"rust": [EXAMPLES / "plan"], "python": [sys.executable, "-B", SOURCES / "plan.py"]}
    if with_go:
        programs["go"] = [build_go(SOURCES / "plan.go")]
    for program in both():
        with Store(program) as store:
            waiting = {name: store.start(*words, store.address, name) for name, words in programs.items()}
            elect = [PROGRAM, "elect", "--endpoints", store.address, "--name", "scheduler"]
            while waiting:
                name = wait_until("the next leader", lambda: (it := store.get("plan")) and it["value"] in waiting and it["value"])
                assert json.loads(run(*elect, "--reset", "-o", "json").stdout)["member"] == name
                deposed, leader = store.get(KEY), waiting.pop(name)
                assert leader.process.wait(SOON) == 1 and re.search("NotLeader|does not lead any more", leader.output()), leader.output()
                if deposed and name in deposed["value"]:
                    last = store.get("plan")
                    assert last["value"] != name or int(last["mod_revision"]) < int(deposed["mod_revision"])
                    # Instead of waiting for it.
                    store.first.request("/v3/lease/revoke", json.dumps({"ID": deposed["lease"]}))
