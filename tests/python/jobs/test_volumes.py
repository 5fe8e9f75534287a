"""Volumes: their data stays until a user deletes it, and their tasks return to them."""

import pathlib
import shutil

import pytest
from fleet import has, started
from members import run, wait_until
from programs import PROGRAM

# Each attempt adds a line to its volume, and prints all lines.
DB = {
    "id": "db",
    "type": "service",
    "command": 'echo "$V" >>"$VOLUME_DATA/rows"; cat "$VOLUME_DATA/rows"; echo end; exec sleep 7200',
    "volumes": ["data"],
    "update": {"healthy_for": "100ms"},
    "retry": {"backoff": "100ms"},
}


def apply(fleet, version, **job):
    fleet.apply(**{**DB, **job}, environment={"V": version})


def rows(fleet, *wanted):
    text = "".join(f"{it}\n" for it in (*wanted, "end"))
    assert fleet.until("job logs db", text) == text


def volumes(fleet):
    return sorted((it["executor_name"], it["state"]) for it in fleet.json("volume list")["volumes"])


def stop(executor):
    executor.process.terminate()
    executor.process.wait()


def test_a_volume_outlives_versions_executors_and_its_job_until_it_is_deleted():
    with started() as fleet:
        first = fleet.agent("a")
        apply(fleet, "1")
        fleet.agent("b")
        apply(fleet, "2")
        rows(fleet, 1, 2)
        has(fleet("volume delete db/0/data", code=1), "is in use")

        stop(first)
        has(fleet.until("job show db", "volume"), "pending")
        has(fleet("volume list"), "db/0/data", "its executor is not registered")
        fleet.agent("a")
        rows(fleet, 1, 2, 2)

        fleet("job cancel db --watch")
        fleet("job delete db")
        assert volumes(fleet) == [("a", "idle")]
        apply(fleet, "3")
        rows(fleet, 1, 2, 2, 3)

        fleet("job cancel db --watch")
        has(fleet("volume delete db/0/data db/1/data", code=1), "db/1/data was not found")
        has(fleet("volume delete db/0/data --forget", code=1), "which is registered")
        assert fleet("volume delete db/0/data") == "volume db/0/data is deleted\n"
        assert (volumes(fleet), list(pathlib.Path("a/volumes").iterdir())) == ([], [])


def test_a_drain_names_the_volume_that_holds_it_up():
    with started() as fleet:
        fleet.agent("a")
        apply(fleet, "1")
        fleet.agent("b")

        fleet("executor drain a")
        has(fleet("executor show a"), "task 0 of db", "volume", "data")
        rows(fleet, 1)


@pytest.mark.parametrize("way", ["abandon", "forget", "delete"])
def test_a_task_starts_with_an_empty_volume_only_when_it_is_told_to(way):
    with started() as fleet:
        first = fleet.agent("a")
        apply(fleet, "1", **({"abandon_volumes_after": "500ms"} if way == "abandon" else {}))
        fleet.agent("b")
        stop(first)

        if way == "forget":
            has(fleet("volume delete db/0/data --forget"), "is forgotten")
        elif way == "delete":
            has(fleet("volume delete db/0/data"), "will be deleted when executor a registers again")
        wait_until("a new volume", lambda: ("b", "in use") in volumes(fleet))
        rows(fleet, 1)

        fleet.agent("a")
        if way != "delete":
            assert volumes(fleet) == [("a", "abandoned"), ("b", "in use")]
            assert pathlib.Path("a/volumes/db/0/data/rows").exists()
            has(fleet("volume delete db/0/data", code=1), "several executors", "--executor")
            fleet("volume delete db/0/data --executor a")

        wait_until("the old volume is gone", lambda: volumes(fleet) == [("b", "in use")])
        assert not pathlib.Path("a/volumes/db").exists()


def test_a_task_does_not_start_empty_when_its_data_is_missing():
    with started() as fleet:
        # A new disk is mounted before the executor's first start.
        pathlib.Path("a/volumes/lost+found").mkdir(parents=True)
        fleet.agent("a")
        apply(fleet, "1")
        shutil.move("a/volumes/db", "unmounted")

        fleet("job restart db")
        fleet.until("job show db", "its data is missing")
        shutil.move("unmounted", "a/volumes/db")
        rows(fleet, 1, 1)


def test_an_executor_that_restarts_a_task_by_itself_does_not_create_its_volume_again():
    with started() as fleet:
        executor = fleet.agent("a")
        command = 'while [ -d "$VOLUME_DATA" ]; do sleep 0.05; done; exit 1'
        apply(fleet, "1", command=command, disconnect={"replace_after": "1h"})
        fleet.masters[0].running.kill()
        executor.says("the lease has ended")

        shutil.move("a/volumes/db", "unmounted")
        restarts = "is started again here"
        wait_until("a restart", lambda: executor.output().count(restarts) > 1 or pathlib.Path("a/volumes/db").exists())
        assert not pathlib.Path("a/volumes/db").exists()

        shutil.move("unmounted", "a/volumes/db")


def test_a_system_job_finds_its_volume_after_its_executor_has_got_a_new_id():
    with started() as fleet:
        first = fleet.agent("a")
        apply(fleet, "1", type="system")
        stop(first)

        fleet.agent("a")
        wait_until("the second attempt", lambda: pathlib.Path("a/volumes/db/0/data/rows").read_text() == "1\n1\n")
        assert volumes(fleet) == [("a", "in use")]


def test_a_restore_does_not_repeat_a_deletion():
    with started() as fleet:
        first = fleet.agent("a")
        apply(fleet, "1")
        stop(first)
        fleet("volume delete db/0/data")
        fleet("snapshot save backup")

        second = fleet.agent("a")
        wait_until("a new volume", lambda: volumes(fleet) == [("a", "in use")])
        rows(fleet, 1)
        stop(second)

        (master,) = fleet.masters
        master.running.kill()
        shutil.rmtree("m1")
        run(PROGRAM, "snapshot", "restore", "backup", *master.running.process.args[2:])
        fleet.start_masters()
        fleet.agent("a")
        wait_until("the next attempt", lambda: pathlib.Path("a/volumes/db/0/data/rows").read_text() == "1\n1\n")
