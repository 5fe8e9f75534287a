"""Mistakes that only a running cluster reveals, and `job apply` with the least permission."""

import json
import pathlib

import pytest
from fleet import has, started
from members import run
from programs import PROGRAM

PASSWORD = "a-password"


def test_a_file_in_place_of_a_job_id_leads_to_apply() -> None:
    with started() as fleet:
        for verb in "run", "show", "logs", "cancel", "restart":
            has(fleet(f"job {verb} web.toml", code=1), "`quorate job apply web.toml`")
        has(fleet("job show web", code=1), "`quorate job list`")


def test_a_peer_address_leads_to_the_client_address() -> None:
    with started() as fleet:
        master = fleet.masters[0]
        for host in "127.0.0.1", "localhost":
            for line in "kv list", "kv put a b", "job list", "member list", "status", "snapshot save a":
                done = run(PROGRAM, "--endpoints", f"{host}:{master.peer_port}", *line.split(), check=False)
                assert done.returncode != 0, line
                has(done.stderr, "peer address", f"--endpoints {master.client}")


def test_both_ways_to_end_a_drain_work() -> None:
    with started() as fleet:
        fleet.agent("one")
        for undo in "executor undrain one", "executor drain one --undo":
            fleet("executor drain one")
            has(fleet(undo), "takes tasks")
        assert fleet("query-node undrain 7", code=1) == fleet("query-node drain 7 --undo", code=1)


def test_apply_needs_only_write_permission(monkeypatch: pytest.MonkeyPatch) -> None:
    with started() as fleet:
        for line in "role add deploy", "role grant deploy write jobs web-", "role grant deploy readwrite keys":
            fleet(line)
        fleet("user add root --role root", PASSWORD)
        fleet("user add ann --role deploy", PASSWORD)
        fleet("auth enable")
        monkeypatch.setenv("QUORATE_PASSWORD", PASSWORD)

        for name in "web-1", "web-2", "db":
            pathlib.Path(f"{name}.json").write_text(json.dumps({"id": name, "command": "true"}))
        done = run(*fleet.words, "--user", "ann", "job", "apply", "web-1.json")
        has(done.stderr, "no read permission on job web-1")

        # Neither command applies anything.
        has(fleet("--user ann job apply web-2.json --watch", code=1), "--watch needs read permission")
        fleet("--user ann job apply web-2.json db.json", code=1)
        assert [job["id"] for job in fleet.json("--user root job list")["jobs"]] == ["web-1"]
