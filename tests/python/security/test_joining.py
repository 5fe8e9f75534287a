"""`quorate init` and `quorate join`: tokens, interruptions, renewals and the rotation of the CA."""

import base64
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
from unittest import mock

import pytest
from cryptography import x509
from joined import Joined
from members import run, wait_until
from programs import DOCS, PROGRAM, ROOT

PREFIX = "quorate-join-1."


@pytest.fixture
def cluster():
    with Joined() as cluster:
        yield cluster


def edited(token, old, new):
    raw = base64.urlsafe_b64decode(token.removeprefix(PREFIX) + "==")
    assert old in raw
    return PREFIX + base64.urlsafe_b64encode(raw.replace(old, new)).decode().rstrip("=")


def files(directory):
    return {it: it.read_bytes() for it in pathlib.Path(directory).rglob("*") if it.is_file()}


def certificate(directory):
    return x509.load_pem_x509_certificate(pathlib.Path(directory, "cert.pem").read_bytes())


def test_the_example_of_the_manual(cluster):
    script = re.search(r"```sh\n(.*?)```", (DOCS / "operations/joining.md").read_text(), re.DOTALL)[1]
    said = run("bash", "-e", "-c", f"PATH={PROGRAM.parent}:$PATH\n{script}", seconds=120).stdout

    assert "votes as master 3" in said and "executor:" in said
    wait_until("the processes end", lambda: not list(cluster.running()))


def test_expired_revoked_wrong_role_and_wrong_cluster_tokens_are_rejected(cluster):
    own, other = cluster.init(), cluster.init("other")
    expired, revoked = cluster.token("executor", "--ttl 1ms"), cluster.token("executor")
    cluster(f"token revoke {revoked}")
    endpoint = f"127.0.0.1:{cluster.ports['one']}"

    # The role is the third field, just before the hash of the CA.
    for token, why in [
        (expired, "expired"),
        (revoked, "revoked"),
        (f"{own['executor']} --as master", "is for the role executor"),
        (edited(own["executor"], b"\x18\x02\x22\x20", b"\x18\x01\x22\x20"), "is for the role executor, not master"),
        (f"{other['executor']} --endpoints {endpoint}", "another cluster"),
        (own["executor"][:-30], "incomplete"),
    ]:
        assert why in cluster.fails(f"join {token} {cluster.options('new')}")
    as_admin = edited(own["executor"], b"\x18\x02\x22\x20", b"\x18\x04\x22\x20")
    assert "not admin" in cluster.fails(f"join {as_admin} --dir new")

    assert set(cluster.nodes()) == {"admin:one", "master:one"}
    assert not list(pathlib.Path("new").glob("**/cert.pem")) and not list(pathlib.Path("new").glob("*.toml"))


def test_an_executor_has_only_its_own_identity_and_loses_it_when_it_is_removed(cluster):
    token = cluster.init()["executor"]
    cluster(f"join - {cluster.options('root')}", stdin=f"\ufeff{token}\r\n")
    as_executor = "--credentials root/agent-credentials"

    assert certificate("root/agent-credentials").subject.rfc4514_string() == "CN=executor:root"
    for line in ("kv put a b", "token create master", "snapshot save file", "ca status"):
        assert "permission denied" in cluster.fails(f"{line} {as_executor}")
    assert "is in use" in cluster.fails(f"join {token} --dir second --name root --port 7999")

    cluster("node remove executor:root")
    wait_until("a rejected renewal", lambda: "cannot be renewed" in cluster.fails(f"executor list {as_executor}"))

    cluster.stop("root")
    assert "was removed" in cluster.fails(f"join {token} {cluster.options('root')}")
    pathlib.Path("root/agent.toml").unlink()
    cluster.join(token, "root")


def test_a_removed_certificate_stays_useless_when_another_node_takes_its_name(cluster):
    cluster.init()
    token = cluster.token("admin")
    cluster(f"join {token} --dir stolen --name ann")
    cluster("kv put a b --credentials stolen/admin")

    cluster("node remove admin:ann")
    cluster(f"join {token} --dir new --name ann")

    cluster("kv put a b --credentials new/admin")
    assert "removed node" in cluster.fails("kv put a b --credentials stolen/admin")


def test_the_commands_overwrite_nothing(cluster):
    own, other = cluster.init(), cluster.init("other")
    cluster.join(own["executor"], "joined")
    cluster.stop("joined")

    for place in ("a/agent.toml", "b/agent-credentials/key.pem", "c/server/data", "d/server.toml", "e/admin/key.pem"):
        pathlib.Path(place).parent.mkdir(parents=True)
        pathlib.Path(place).write_text("# mine\n")

    for machine, line in [
        ("a", f"join {own['executor']}"),
        ("b", f"join {own['executor']}"),
        ("c", f"join {own['master']}"),
        ("c", "init"),
        ("d", "init"),
        ("e", "init"),
        ("joined", f"join {other['executor']}"),
    ]:
        before = files(machine)
        cluster.fails(f"{line} {cluster.options(machine)}")
        assert files(machine) == before, line


@pytest.mark.parametrize("command", ["init", "join"])
def test_a_command_that_is_killed_after_any_of_its_files_can_be_repeated(cluster, command):
    line, machine = "init", "one"
    if command == "join":
        line, machine = f"join {cluster.init()['master']}", "two"
    steps = ["server-credentials/key.pem", "server-credentials/cert.pem", "server.toml"]
    steps = (
        ["admin/pending-ca", *steps[:2], "server/identity", "admin/cert.pem", steps[2]] if command == "init" else steps
    )

    for step in steps:
        with subprocess.Popen([PROGRAM, *f"{line} {cluster.options(machine)}".split()]) as process:
            file = pathlib.Path(machine, step)
            wait_until(step, lambda file=file: process.poll() is not None or file.exists(), pause=0.001)
            process.kill()
            assert process.wait() in (0, -9), step

    cluster(f"{line} {cluster.options(machine)}")
    assert [it["part"] for it in cluster.json("member list")["members"]] == ["voter"] * (1 + (command == "join"))
    assert "is enabled" in cluster("auth status") and not pathlib.Path("one/admin/pending-ca").exists()


def test_a_rotation_replaces_every_certificate_and_restarts_no_task(cluster):
    cluster.init()
    cluster("ca lifetime 1m")
    # A master reports when it starts, and then as often as the lifetime requires.
    cluster.stop()
    tokens = cluster.init()
    cluster.join(tokens["master"], "two")
    cluster.join(tokens["executor"], "executor")
    cluster(f"join {cluster.token('worker')} --dir worker --name worker")
    cluster("job submit --id kept -- sleep 600")
    wait_until("the task runs", lambda: " online " in cluster("job show kept"))
    (task,) = cluster.json("job show kept")["task_list"]
    shutil.copytree("one/admin", "stolen")

    old = cluster.json("ca status")["name"]
    new = cluster.json("ca rotate --wait 100s")["name"]

    assert new != old and cluster.json("token list")["tokens"] == []
    assert {(it["issuer"], *it["trusted"]) for it in cluster.nodes().values()} == {(new, new)}
    assert cluster.json("job show kept")["task_list"][0]["epoch"] == task["epoch"]
    assert cluster.tries("kv put a b --credentials stolen --timeout 2s").returncode != 0


def test_an_admin_who_has_seen_only_the_beginning_of_a_rotation_gets_a_new_certificate(cluster):
    cluster.init()
    cluster(f"join {cluster.token('admin')} --dir away --name away")
    assert "copies of ca.pem" in cluster.tries("ca rotate").stderr
    wait_until("the admin trusts both CAs", lambda: "admin:away" not in cluster("ca status --credentials away/admin"))

    # The master notices the rotation when it starts.
    cluster.stop()
    cluster.spawn(PROGRAM, "server", "--config", "one/server.toml")

    def has_ended():
        done = cluster.tries("ca status")
        return done.returncode == 0 and "no rotation" in done.stdout

    wait_until("the end of the rotation", has_ended)
    wait_until("a report is due", lambda: int(pathlib.Path("away/admin/next-report").read_text()) < time.time() * 1000)
    cluster("kv put a b --credentials away/admin")


@pytest.mark.stage("extended")
def test_a_cluster_starts_after_all_its_certificates_have_expired(cluster):
    cluster.init()
    cluster("ca lifetime 30s")
    cluster.stop()
    tokens = cluster.init()
    cluster.join(tokens["master"], "two")
    cluster.join(tokens["executor"], "executor")
    cluster.stop()

    places = ["one/admin", "one/server-credentials", "two/server-credentials", "executor/agent-credentials"]
    ends = max(certificate(it).not_valid_after_utc for it in places).timestamp()
    wait_until("all have expired", lambda: time.time() > ends + 1)

    for command, machine in [("server", "one"), ("server", "two"), ("agent", "executor")]:
        cluster.spawn(PROGRAM, command, "--config", f"{machine}/{command}.toml")
    cluster("job submit --watch -- true")


def test_the_first_master_rejoins_after_losing_its_data_and_never_starts_a_second_cluster(cluster):
    token = cluster.init()["master"]
    for machine in ("two", "three"):
        cluster.join(token, machine)
    cluster("kv put a kept")
    cluster.stop("one")

    data = pathlib.Path("one/server")
    shutil.rmtree(data)
    for prepare in (lambda: None, data.mkdir, (data / "lost+found").mkdir):
        prepare()
        for flag in ("--check", ""):
            assert "has no data" in cluster.fails(f"server --config one/server.toml {flag}")
    assert not files(data)

    other = f"127.0.0.1:{cluster.ports['two']}"
    cluster(f"member replace 1 --endpoints {other}")
    settings = pathlib.Path("one/server.toml")
    settings.write_text(f'join = "{other}"\n{settings.read_text()}')
    cluster.spawn(PROGRAM, "server", "--config", settings)
    cluster(f"member promote 1 --wait --endpoints {other}")

    assert "kept" in cluster(f"kv get a --endpoints 127.0.0.1:{cluster.ports['one']}")


def test_a_task_logs_in_as_the_manual_says_before_and_after_a_rotation(cluster):
    token = cluster.init()["executor"]
    # With a short lifetime, nodes notice a rotation sooner. A master reads it when it starts.
    cluster("ca lifetime 1m")
    cluster.stop("one")
    cluster.init()
    cluster.join(token, "executor")

    section = (DOCS / "operations/joining.md").read_text().partition("## Credentials for tasks")[2]
    script, job = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]

    pathlib.Path("password.txt").write_text("correct-horse\n")
    shutil.copy("one/admin/ca.pem", "ca.pem")
    run("bash", "-e", "-c", f"PATH={PROGRAM.parent}:$PATH\n{script}", stdin="correct-horse\n")

    for old, new in {
        '"python"': f'"env", "PYTHONPATH={ROOT / "net/python"}", "{sys.executable}"',
        "/srv/vector_store": ROOT / "net/python/examples/vector_store",
        "10.0.0.1:7701,10.0.0.2:7701,10.0.0.3:7701": f"127.0.0.1:{cluster.ports['one']}",
        "/mnt/shared": cluster.place,
    }.items():
        job = job.replace(old, str(new))
    pathlib.Path("writer.toml").write_text(job)

    def writers():
        return set(re.findall(r"writer-\d+", cluster("participant list")))

    cluster("job apply writer.toml")
    first = wait_until("the writer joins", writers)

    cluster("ca rotate --wait 100s")
    cluster("kv put secrets/ca -", stdin=pathlib.Path("one/admin/ca.pem").read_text())
    wait_until("a restarted writer joins", lambda: writers() - first)


def test_damaged_default_credentials_and_unknown_findings_are_reported(cluster):
    cluster.init()
    assert "authentication-off" in cluster.fails("doctor --ignore authentication-of")

    own = pathlib.Path("config/quorate/admin").absolute()
    shutil.copytree("one/admin", own)
    (own / "cert.pem").unlink()
    done = run(
        "env",
        "-u",
        "QUORATE_CREDENTIALS",
        f"XDG_CONFIG_HOME={own.parents[1]}",
        PROGRAM,
        "status",
        "--endpoints",
        "127.0.0.1:1",
        "--timeout",
        "1s",
        check=False,
    )
    assert done.stderr.count(f"your credentials are not used: {own}") == 1


@pytest.mark.parametrize("new_token", ["", "--cluster-token second"])
def test_a_restore_in_place_puts_all_masters_into_one_cluster(cluster, new_token):
    cluster.join(cluster.init()["master"], "two")
    cluster("snapshot save backup")
    cluster.stop()

    def restore(machine):
        shutil.rmtree(f"{machine}/server")
        return json.loads(cluster(f"-o json snapshot restore backup --config {machine}/server.toml {new_token}"))

    assert restore("one")["cluster"] == restore("two")["cluster"]


@pytest.mark.parametrize("new_token", ["", "second"])
def test_masters_that_disagree_about_a_restore_never_serve_two_clusters(cluster, new_token):
    with mock.patch.dict(os.environ, QUORATE_CLUSTER_TOKEN="first"):
        cluster.init()
    for machine in ("two", "three"):
        cluster.join(cluster.token("master"), machine)
    cluster("snapshot save backup")
    cluster.stop()
    os.environ["QUORATE_CLUSTER_TOKEN"] = new_token

    def restore(flags):
        for machine in cluster.ports:
            shutil.rmtree(f"{machine}/server")
            cluster(f"snapshot restore backup --config {machine}/server.toml {flags}")
        return [cluster.spawn(PROGRAM, "server", "--config", f"{it}/server.toml") for it in cluster.ports]

    # Without the old token, the first master restores a cluster of one. The other two are a majority of their own.
    masters = restore("")
    for joined in masters[1:]:
        wait_until("it names the missing master", lambda it=joined: "not heard of: nodes 1 for_s=" in it.output())
    cluster("kv put key value")
    for machine in ("two", "three"):
        write = cluster.tries(f"--endpoints 127.0.0.1:{cluster.ports[machine]} --timeout 1s kv put key other")
        assert write.returncode == 3, write.stderr

    for master in masters:
        master.kill()
    members = ",".join(f"{n}=127.0.0.1:{it + 1}/127.0.0.1:{it}" for n, it in enumerate(cluster.ports.values(), 1))
    restore(f"--members {members}")
    for port in cluster.ports.values():
        cluster(f"--endpoints 127.0.0.1:{port} kv put key value")
