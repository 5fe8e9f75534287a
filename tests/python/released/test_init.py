"""Each archive that make_init.py wrote starts with its CA, its credentials and its application, and can be restored."""

import json
import os
import signal

import pytest
from archive import Archive, eventually, missing
from members import run
from packing import CLIENT_PORT, INITS
from programs import SHARD_MANAGER


@pytest.fixture(params=INITS)
def archive(request):
    with Archive(request.param) as archive:
        archive.program = SHARD_MANAGER
        archive.work_inside()

        # The settings have absolute paths.
        for settings in archive.place.glob("one/*.toml"):
            settings.write_text(settings.read_text().replace(archive.said["place"], str(archive.place)))
        yield archive


def ask(directory, line):
    return json.loads(run(SHARD_MANAGER, "--credentials", f"{directory}/admin", "-o", "json", *line.split()).stdout)


def join(directory, name):
    """Returns when the cluster's CA has issued a certificate."""
    token = ask(directory, "token create admin")["token"]
    run(SHARD_MANAGER, "join", token, "--dir", name, "--name", name)
    assert f"admin:{name}" in [node["id"] for node in ask(name, "node list")["nodes"]]


def test_it_starts_with_all_that_it_had(archive):
    """In time, the certificates in the archive expire. The nodes then renew them as they start."""
    archive.spawn(SHARD_MANAGER, "server", "--config", "one/server.toml")
    archive.spawn(SHARD_MANAGER, "agent", "--config", "one/agent.toml").says("registered")

    # The lease in the archive expires, and its shards become free without losing their epochs.
    eventually("the end of the lease", lambda: ask("one", "application status")["timers"] == 0)
    printed = archive.said["printed"]
    printed["application status"]["timers"] = 0
    printed["application query 0"]["owner"] = None

    for line, said in printed.items():
        assert missing(said, ask("one", line)) is None, line
    join("one", "two")


def test_its_encrypted_backup_is_restored(archive):
    (backup,) = archive.place.glob("one/server-backups/*.age")
    place = ("--dir", "restored", "--address", "127.0.0.1", "--name", "restored", "--port", str(CLIENT_PORT))
    archive.run("init", "--from-backup", backup, "--identity", "backup-key.txt", *place)
    archive.callback(os.kill, int((archive.place / "restored/server.pid").read_text()), signal.SIGKILL)

    assert ask("restored", "ca status")["certificate"] == archive.said["printed"]["ca status"]["certificate"]
    join("restored", "two")

    grants = eventually("new grants", lambda: ask("restored", 'application call {"heartbeat":"b"}')["serve"])
    assert [grant["shard"] for grant in grants] == [0, 1]
    assert grants[0]["epoch"] > archive.said["printed"]["application query 0"]["epoch"]
