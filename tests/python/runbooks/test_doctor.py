"""Causes the findings of `quorate doctor`, follows their advice, and sees them go."""

import json
import os
import pathlib
import re
import shutil
import signal
import time

import fleet
import pytest
from machines import ADDRESSES, installed
from members import run, wait_until
from programs import NEXT, PROGRAM


def finds(cluster, *kinds):
    """Waits until exactly these kinds are found, and returns the findings by them."""
    seen = {}

    def look():
        words = ["-o", "json", "doctor"]
        is_plain = isinstance(cluster, fleet.Fleet)
        done = run(*cluster.words, *words, check=False) if is_plain else cluster.tries(" ".join(words))
        seen.clear()
        seen.update({it["kind"]: it for it in json.loads(done.stdout)["findings"]})
        assert done.returncode == bool(seen)
        return set(seen) == set(kinds)

    try:
        wait_until(f"the findings {kinds}", look)
    except AssertionError as error:
        error.add_note(str(seen))
        raise
    return seen


def follow(cluster, finding):
    return cluster(re.search("`quorate ([^`]+)`", finding["next"])[1])


def test_masters_that_are_away():
    with installed() as cluster:
        finds(cluster)
        assert cluster("doctor --quiet") == ""
        assert "may fail: 1 of 3" in cluster("doctor")

        cluster.machines[3].running.kill()
        finds(cluster, "master-away", "no-spare-master")
        cluster.machines[2].running.kill()
        assert "has no leader" in cluster.tries("doctor").stdout
        assert "10.0.0.3:7702" in cluster("member list --stale")
        cluster("snapshot save last --stale")
        fleet.has(cluster("snapshot status last"), "whole, but stale")

        cluster.machines[2].start()
        follow(cluster, finds(cluster, "master-away", "no-spare-master")["master-away"])
        finds(cluster, "no-spare-master")
        cluster.join(3, "new-3")
        wait_until("it is a learner", lambda: "promote 3" in cluster.tries("doctor").stdout)
        follow(cluster, finds(cluster, "no-spare-master")["no-spare-master"])
        finds(cluster)


def test_certificates_and_a_held_level():
    with installed() as cluster:
        cluster("certs issue certs master --renew --days 3")
        cluster.machines[2].install_pair("certs")
        follow(cluster, finds(cluster, "certificate")["certificate"])
        cluster.machines[2].install_pair("certs")
        finds(cluster)

        new = cluster.join(4)
        new.running.says("its certificate lacks 10.0.0.4")
        assert run(PROGRAM, "server", "--config", new.settings, "--check", check=False).returncode == 1
        finds(cluster, "client-address")
        assert "no client could use master 4" in cluster.tries("member promote 4").stderr

        cluster.renew(ADDRESSES)
        new.install_pair("certs")
        run(PROGRAM, "server", "--config", new.settings, "--check")
        finds(cluster)

        cluster("level hold 9")
        follow(cluster, finds(cluster, "level")["level"])
        finds(cluster)


def test_a_user_learns_only_of_what_it_may_read():
    with installed() as cluster:
        cluster("job submit --id hidden --type service -- true")
        finds(cluster, "no-executor", "service-down")

        said = cluster("doctor --cert certs/executor.pem --key certs/executor-key.pem")
        assert "not checked: services" in said and "hidden" not in said


def test_an_address_that_names_no_machine_and_a_full_disk():
    with fleet.Fleet() as cluster:
        (master,) = cluster.masters
        peer = f"127.0.0.1:{master.peer_port}"
        os.mkdir("small")
        run("mount", "-t", "tmpfs", "-o", "size=3g", "tmpfs", "small")
        cluster.callback(run, "umount", "--lazy", "small")
        flags = ["--members", f"1={peer}/0.0.0.0:{master.port}", "--insecure", "--disk-reserve", "1GiB"]
        cluster.spawn(PROGRAM, "server", "--node", 1, "--data-dir", "small/m", *flags).says("wildcard address")

        finds(cluster, "address", "authentication-off")
        for wrong in ("0.0.0.0:1", "http://127.0.0.1:1", peer):
            fleet.has(cluster(f"member update 1 --peer {peer} --client {wrong}", code=2), wrong)
        url = {"changes": [{"add": {"id": 2, "peer_address": "http://127.0.0.1:1", "client_address": "127.0.0.1:2"}}]}
        fleet.has(master.request("/v1/cluster/change-members", json.dumps(url))[1], "without a scheme")
        cluster(f"member update 1 --peer {peer} --client {master.client}")

        for size, kinds in [("1500m", ["disk"]), ("500m", ["disk", "alarm"]), ("3g", [])]:
            run("mount", "-o", f"remount,size={size}", "small")
            finds(cluster, *kinds)


def test_a_halted_change_behind_healthy_tasks():
    with fleet.started() as cluster:
        cluster.agent("a")
        job = {
            "id": "web",
            "type": "service",
            "update": {"order": "start-first", "on_failure": "halt", "healthy_for": "1s"},
        }
        cluster.apply("--watch", **job, command="exec sleep 600")

        cluster.apply("", **job, command="exit 3")
        finds(cluster, "change-stuck")
        cluster("job rollback web")
        finds(cluster)


def test_services_and_their_executors():
    with fleet.started() as cluster:
        job = {"id": "web", "type": "service", "command": "exec sleep 600", "disconnect": {"replace_after": "1h"}}
        cluster.apply("", **job, tasks=2, slots=8)
        finds(cluster, "no-executor", "service-down")
        first = cluster.agent("a")
        fleet.has(follow(cluster, finds(cluster, "service-degraded")["service-degraded"]), "slots")
        cluster.agent("b")
        finds(cluster)

        first.process.send_signal(signal.SIGSTOP)
        cluster.agent("c")
        follow(cluster, finds(cluster, "executor-cut-off", "service-degraded")["executor-cut-off"])
        finds(cluster)


def test_an_executor_that_cannot_start_tasks():
    with fleet.started() as cluster:
        cluster.agent("a")
        run("mount", "-t", "tmpfs", "-o", "nr_inodes=1", "tmpfs", "a/work")
        cluster("job submit --id short -- true")
        finding = finds(cluster, "executor-unable")["executor-unable"]

        run("umount", "a/work")
        follow(cluster, finding)
        cluster("job watch short")
        finds(cluster)


def test_a_stuck_tick():
    with fleet.started() as cluster:
        proxy = {"role": "PARTICIPANT_ROLE_PROXY", "name": "hung", "ttl_ms": 45_000}
        assert cluster.masters[0].request("/v2/participants/join", json.dumps(proxy))[0] == 200

        follow(cluster, finds(cluster, "tick-stuck")["tick-stuck"])
        finds(cluster)


def test_a_migration_without_a_worker_and_without_its_file():
    with fleet.started() as cluster:
        finds(cluster)
        cluster("source create -", json.dumps({"source-id": "s", "kind": "file", "from": {"path": "s.log"}}))
        cluster("task start -", json.dumps({"name": "t", "sources": ["s"], "target": "t"}))
        finds(cluster, "migration-waits")

        cluster.start(*cluster.words, "worker", "run", "--name", "w", "--shared-dir", ".", "--data-dir", "w")
        finding = finds(cluster, "migration-paused")["migration-paused"]
        pathlib.Path("s.log").touch()
        follow(cluster, finding)
        finds(cluster)


def test_executors_that_are_lost_or_copies():
    with fleet.started() as cluster:
        first = cluster.agent("a")
        shutil.copytree("a", "b")
        copy = cluster.agent("b")
        fleet.has(finds(cluster, "executor-copy")["executor-copy"]["cause"], "(b) has a copy")
        copy.process.terminate()
        copy.process.wait()
        shutil.rmtree("b")
        second = cluster.agent("b")
        finds(cluster)

        first.kill()
        second.kill()
        wait_until("both are lost", lambda: len(cluster.json("executor list")["lost"]) == 2)
        fleet.has(cluster("executor show b", code=1), "(b)", "is lost")
        cluster.agent("a")
        wait_until("one is back", lambda: cluster.json("executor list")["executors"])
        follow(cluster, finds(cluster, "executor-lost")["executor-lost"])
        finds(cluster)


def test_the_age_of_the_last_backup():
    with fleet.started() as cluster:
        line = "doctor --backup-within 5s"
        advice = cluster.until(line, "no backup has been recorded")
        cluster("snapshot save unconfirmed --stale")
        assert cluster.masters[0].request("/v1/cluster/save-snapshot", "{}")[0] == 200, "as an older caller"
        cluster(line, code=1)

        follow(cluster, {"next": advice})
        cluster(line)
        status = cluster.json("snapshot status backup.snapshot")
        assert abs(status["saved_wall_ms"] / 1000 - time.time()) < 600 and not status["stale"]
        cluster.until(line, "the last backup is")


def test_a_watch_says_why_its_job_waits():
    with fleet.started() as cluster:
        cluster.start(*cluster.words, "job", "submit", "--watch", "--", "true").says("it waits: no executor")


@pytest.mark.parametrize("kind", ["clock", "versions"])
def test_a_master_with_another_clock_or_program(kind):
    (library,) = pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    ahead = ["env", f"LD_PRELOAD={library}", "FAKETIME=+90", "FAKETIME_DONT_FAKE_MONOTONIC=1", PROGRAM]
    with fleet.started(3) as cluster:
        finds(cluster)
        master = cluster.masters[2]
        master.running.kill()
        odd = cluster.spawn(*(ahead if kind == "clock" else [NEXT]), *cluster.server(master))
        finds(cluster, kind)

        odd.kill()
        cluster.start_master(master)
        finds(cluster)


def test_a_master_with_a_lost_disk_and_one_that_is_removed():
    with installed() as cluster:
        machine = cluster.machines[3]
        checked = run(PROGRAM, "server", "--config", machine.settings, "--node", 2, "--check", check=False)
        assert "of node 3" in checked.stderr

        machine.lose_disk()
        machine.start()
        follow(cluster, finds(cluster, "no-vote", "no-spare-master")["no-vote"])
        machine.lose_disk()
        machine.start("--join", "10.0.0.1:7701")
        cluster("member promote 3 --wait")
        finds(cluster)

        cluster("job submit -- true")
        cluster("member remove 1")
        finds(cluster, "no-spare-master", "no-executor")


def test_work_that_has_failed_or_has_only_drained_executors():
    with fleet.started() as cluster:
        cluster.agent("a")
        cluster("executor drain a")
        job = {"command": f"test -e {cluster.place}/mended", "retry": {"max_failures": 1}}
        cluster.apply("", id="nightly", schedule={"cron": "@yearly"}, **job)
        cluster("job run nightly")
        follow(cluster, finds(cluster, "no-executor")["no-executor"])

        cluster.apply("", id="web", type="service", **job)
        found = finds(cluster, "service-failed", "schedule-failing")
        pathlib.Path("mended").touch()
        for finding in found.values():
            follow(cluster, finding)
        finds(cluster)
