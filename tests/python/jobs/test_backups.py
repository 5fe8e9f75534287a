"""Scheduled backups, to a directory and to a real object store, with and without encryption."""

import os
import pathlib

import pytest
from joined import Joined
from members import PORTS, run, wait_until
from programs import TOOLS

# A pair from `age-keygen`, which protects nothing.
PUBLIC = "age1swlzlvlp9xasx88q99m77mrfekutq5eed8c7vz4csamr4p9ludasszf73m"
PRIVATE = "AGE-SECRET-KEY-144XLH9FUWA93RYNMMLLU9ECTZACLYYZY4WC8XX22E232RDVEFESQT3X462"


@pytest.fixture
def cluster():
    with Joined() as cluster:
        cluster.init()
        cluster("kv put kept yes")
        pathlib.Path("key.txt").write_text(f"# public key: {PUBLIC}\r\n{PRIVATE}\r\n", encoding="utf-16")
        yield cluster


def backups(directory):
    return sorted(it for it in pathlib.Path(directory).glob("quorate-*") if it.suffix != ".part")


def findings(cluster):
    return {it["kind"] for it in cluster.json("doctor")["findings"]}


def test_retention_keeps_other_files_and_a_failing_destination_is_reported(cluster):
    (first,) = wait_until("the backup after `init`", lambda: backups("one/server-backups"))
    foreign = first.with_name(first.name.replace("quorate-2", "quorate-1"))
    foreign.write_text("mine")

    cluster.restart_master(f"to = '{first.parent}'\nevery = '1s'\nkeep = 2")
    wait_until("the first backup is deleted", lambda: not first.exists())
    assert foreign.read_text() == "mine" and len(backups(first.parent)) <= 4

    pathlib.Path("blocked").touch()
    cluster.restart_master("to = 'blocked'\nevery = '1s'")
    wait_until("a finding", lambda: "backup-failing" in findings(cluster))
    pathlib.Path("blocked").unlink()
    wait_until("its end", lambda: "backup-failing" not in findings(cluster))


def test_a_user_without_root_gets_only_encrypted_backups_from_which_a_cluster_is_rebuilt(cluster):
    executor = cluster.token("executor")
    cluster.join(executor, "executor")
    cluster("role add backup")
    cluster("role grant backup read backups")
    cluster("user add ann --role backup", stdin="secret")
    os.environ["QUORATE_PASSWORD"] = "secret"
    assert "backup.recipients" in cluster.fails("--user ann snapshot save saved")

    cluster.restart_master(f"recipients = ['{PUBLIC}']")
    cluster("--user ann snapshot save saved")
    assert b"PRIVATE KEY" not in pathlib.Path("saved").read_bytes()
    assert "--identity" in cluster.fails("snapshot status saved")

    cluster.stop("one")
    pathlib.Path("one").rename("lost")
    cluster.init(more="--from-backup saved --identity key.txt")
    assert cluster("kv get kept").strip() == "yes"
    assert wait_until("a backup", lambda: backups("one/server-backups"))[0].suffix == ".age"
    cluster("job submit --watch -- true")
    assert "does not know the join token" in cluster.fails(f"join {executor} {cluster.options('late')}")


def test_encrypted_backups_go_to_a_bucket_in_parts_and_can_be_restored(cluster):
    store, bucket = f"127.0.0.1:{next(PORTS)}", pathlib.Path("store/bucket")
    bucket.mkdir(parents=True)
    settings = (
        "HOME=.",
        "MINIO_ROOT_USER=tester",
        "MINIO_ROOT_PASSWORD=password",
        "MINIO_BROWSER=off",
        "MINIO_UPDATE=off",
    )
    cluster.spawn("env", *settings, TOOLS / "minio/bin/minio", "server", "--address", store, "store").says("API:")
    os.environ.update(AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY="password", NO_PROXY="*")

    cluster.restart_master(f"to = 'http://{store}/bucket/test'\nevery = '1s'\nkeep = 1\nrecipients = '{PUBLIC}'")
    first = wait_until("a backup", lambda: backups(bucket / "test"))[0]
    wait_until("it is replaced", lambda: not first.exists())

    assert first.name.endswith(".snapshot.age") and "backup-failing" not in findings(cluster)

    # More than one part of an upload.
    values = [os.urandom(500_000).hex() for _ in range(18)]
    for number, value in enumerate(values):
        cluster(f"kv put large-{number} -", stdin=value)
    cluster.restart_master(f"to = 'http://{store}/bucket/large'\nrecipients = '{PUBLIC}'")
    (large,) = wait_until("a large backup", lambda: backups(bucket / "large"), seconds=120)

    signed = (
        "--aws-sigv4",
        "aws:amz:us-east-1:s3",
        "-u",
        "tester:password",
        "-H",
        "x-amz-content-sha256: UNSIGNED-PAYLOAD",
    )
    run(
        TOOLS / "http-clients/bin/curl",
        "--fail",
        *signed,
        "--output",
        "saved",
        f"http://{store}/bucket/large/{large.name}",
    )
    assert pathlib.Path("saved").stat().st_size > 16 << 20

    cluster.stop("one")
    pathlib.Path("one").rename("lost")
    cluster.init(more="--from-backup saved --identity key.txt")
    assert cluster("kv get large-17").strip() == values[17]
