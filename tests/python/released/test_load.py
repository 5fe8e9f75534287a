"""The master of a migration that a release left in its load. sources/test_released.py finishes that load."""

import pytest
from archive import ENDPOINT, Archive, eventually, missing
from packing import LOADS, SOURCE_PORT, TARGET_PORT

# The stage `mariadb` reads these.
OF_DATABASES = {"source.sql", "binlog.000001", "target.sql"}


@pytest.mark.parametrize("name", LOADS)
def test_the_task_is_there_and_a_worker_takes_it_up(name):
    with Archive(name) as archive:
        files = {file.name for file in archive.place.iterdir()}
        assert files == {"master-1", "worker", "source.json", "task.json", *OF_DATABASES}
        assert "whole" in archive.run("wal", "verify", "--data-dir", archive.place / "master-1")

        archive.master("master-1")
        archive.same("source", "source", "list")

        # How far a task is, is stored at its target, and only a worker that runs the task reports it.
        (subtask,) = archive.said["task"]["subtasks"]
        kept = {key: subtask[key] for key in subtask.keys() - {"position", "unit", "load"}}
        assert missing({"subtasks": [kept]}, archive.ask("task", "status")) is None

        # No database runs here, so the worker gets as far as the address that the task has.
        flags = ("--name", "worker", "--shared-dir", archive.place)
        archive.start("worker", "--endpoints", ENDPOINT, "worker", "run", *flags)
        error = eventually("its error", lambda: archive.ask("task", "status")["subtasks"][0]["error"])
        assert any(f"127.0.0.1:{port}" in error for port in (SOURCE_PORT, TARGET_PORT)), error
