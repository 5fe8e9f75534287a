"""The runbooks of docs/operations/security.md."""

import contextlib
import http.client
import pathlib
import re
import ssl
import threading
import time
from collections.abc import Iterator

from machines import Installed, installed
from members import SOON, b64, run, wait_until
from programs import PROGRAM

# For how long a connection outlives its authority, and a little more.
GRACE_SECONDS = 6


def names(certificate: str) -> str:
    return run("openssl", "x509", "-in", certificate, "-noout", "-ext", "subjectAltName").stdout


@contextlib.contextmanager
def writing(address: str, authorities: str) -> Iterator[list[int]]:
    """Writes over etcd's API, whose changes are never sent again. Yields the statuses so far."""
    connection = http.client.HTTPSConnection(
        address, 7701, timeout=SOON, context=ssl.create_default_context(cafile=authorities)
    )
    statuses: list[int] = []
    done = threading.Event()

    def write() -> None:
        statuses.append(0)
        while not done.wait(0.005):
            connection.request(
                "POST", "/v3/kv/put", '{"key": "aw=="}', {"Authorization": f"Basic {b64('root:secret')}"}
            )
            response = connection.getresponse()
            response.read()
            statuses.append(response.status)
        statuses.remove(0)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield statuses
    finally:
        done.set()
        writer.join()


def add_team(cluster: Installed) -> str:
    """Returns the flags of the user ann."""
    for line in (
        "role add web",
        "role grant web readwrite keys web/",
        "role grant web readwrite jobs web-",
        "user add ann --role web",
    ):
        cluster.as_written(line)
    cluster.as_written("certs issue certs ann")
    return "--cert certs/ann.pem --key certs/ann-key.pem"


def test_a_renewal_keeps_kind_and_names_and_a_wrong_file_is_not_taken() -> None:
    with installed() as cluster:
        before = [names(f"certs/{name}.pem") for name in ("master", "executor")]
        cluster.as_written("certs issue certs master --renew")
        cluster("certs issue certs executor --renew")
        assert [names(f"certs/{name}.pem") for name in ("master", "executor")] == before
        assert "cannot change the kind" in cluster.tries("certs issue certs master --for user --renew").stderr

        for machine in cluster.machines.values():
            with machine.reloading():
                machine.install_pair("certs")
        for machine in cluster.machines.values():
            machine.install("certs/root.pem", "master.pem")
            machine.install("certs/root-key.pem", "master-key.pem")
        for machine in cluster.machines.values():
            machine.running.says("lacks the DNS name master.quorate")
        assert cluster.holds_its_key()


def test_a_renewal_gives_no_certificate_more_than_it_had() -> None:
    with Installed() as cluster:
        cluster("certs create old")
        pathlib.Path("certs/ca.pem").write_text(
            "".join(pathlib.Path(it, "ca.pem").read_text() for it in ("old", "certs"))
        )

        for hosts in ("DNS:bob.example.com", "DNS:host1, DNS:executor.quorate", "DNS:db1.example.com, DNS:master.prod"):
            make = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=bob -keyout certs/own-key.pem -out certs/own.pem"
            run(*make.split(), "-addext", f"subjectAltName={hosts}")
            cluster("certs issue certs own --renew")

            assert names("certs/own.pem").endswith(f" {hosts}\n")
            assert "CN = bob" in run("openssl", "x509", "-in", "certs/own.pem", "-noout", "-subject").stdout.replace(
                "CN=", "CN = "
            )
            run("openssl", "verify", "-CAfile", "certs/ca.pem", "certs/own.pem")
        assert "--for" in cluster.tries("certs issue certs master2 --renew").stderr


def test_a_certificate_is_revoked_with_openssl() -> None:
    with installed() as cluster:
        ann = add_team(cluster)
        pathlib.Path("ca.cnf").write_text(
            "[ca]\ndefault_ca=own\n[own]\ndatabase=index.txt\ndefault_md=sha256\ndefault_crl_days=30\n"
        )
        pathlib.Path("index.txt").touch()
        authority = ["openssl", "ca", "-config", "ca.cnf", "-cert", "certs/ca.pem", "-keyfile", "certs/ca-key.pem"]
        run(*authority, "-revoke", "certs/ann.pem")
        run(*authority, "-gencrl", "-out", "crl.pem")

        for machine in cluster.machines.values():
            machine.install("crl.pem")
            machine.edit("[tls]", f'[tls]\ncrl = "{machine.tls}/crl.pem"')
            machine.stop()
            machine.start()
        assert "is revoked" in cluster.tries(f"kv put web/a b {ann}").stderr
        assert cluster.holds_its_key()


def test_the_authority_changes_in_three_rounds_and_no_write_fails() -> None:
    with installed() as cluster:
        machines = [*cluster.machines.values(), cluster.executor()]
        cluster("certs create new --hosts 10.0.0.1,10.0.0.2,10.0.0.3")
        pathlib.Path("both.pem").write_text("".join(pathlib.Path(it, "ca.pem").read_text() for it in ("certs", "new")))
        follower = next(it for it in cluster.json("member list")["members"] if not it["is_leader"])

        with writing(f"10.0.0.{follower['id']}", "both.pem") as statuses:
            for machine in machines:
                with machine.reloading():
                    machine.install("both.pem", "ca.pem")
            for machine in machines:
                with machine.reloading():
                    machine.install_pair("new")
            for machine in machines:
                with machine.reloading():
                    machine.install("new/ca.pem")

            over = time.monotonic() + GRACE_SECONDS
            wait_until("the end of old connections", lambda: time.monotonic() > over)
        assert set(statuses) == {200}

        assert "another authority" in cluster.tries("kv get kept --cacert both.pem").stderr
        cluster("job submit --cacert new/ca.pem --cert new/root.pem --key new/root-key.pem --watch -- true")


def test_a_team_sees_what_is_its_own_and_a_deleted_user_nothing() -> None:
    with installed() as cluster:
        ann = add_team(cluster)
        for name in ("other", "web-1", "web-2", "zoo"):
            cluster(f"job submit --id {name} -- true")
            cluster(f"kv put {name.replace('-', '/')} v")
        cluster("project set secret")

        assert [job["id"] for job in cluster.json(f"job list {ann}")["jobs"]] == ["web-1", "web-2"]
        assert [it["key"] for it in cluster.json(f"kv list {ann}")["items"]] == ["web/1", "web/2"]
        assert "permission denied" in cluster.tries(f"kv list zoo {ann}").stderr
        assert "secret" not in cluster(f"project list {ann}")

        cluster("user delete ann")
        for line in ("job list", "status", "member list", "user list"):
            wait_until(
                f"the refusal of {line}", lambda line=line: "no such user" in cluster.tries(f"{line} {ann}").stderr
            )


def test_a_user_changes_the_own_password_and_no_other() -> None:
    with installed() as cluster:
        certificate = add_team(cluster)
        assert "permission denied" in cluster.tries(f"user passwd ann {certificate}").stderr

        cluster.environment.append("QUORATE_PASSWORD=secret")
        assert "permission denied" in cluster.tries("--user ann user passwd root").stderr
        assert "permission denied" in cluster.tries("--user ann user passwd ann --no-password").stderr
        cluster("--user ann user passwd ann", stdin="better")

        cluster.environment.append("QUORATE_PASSWORD=better")
        cluster("--user ann kv put web/a b")


def test_tls_is_turned_on_in_a_running_cluster() -> None:
    with Installed() as cluster:
        secured = {machine: machine.settings.read_text() for machine in cluster.machines.values()}
        for machine, settings in secured.items():
            machine.settings.write_text("insecure = true\n" + re.sub(r"\[tls\]\n(.+\n)+", "", settings))
            machine.start()
        run(PROGRAM, "--endpoints", "10.0.0.1:7701", "kv", "put", "kept", "yes")

        for machine, settings in secured.items():
            machine.stop()
            machine.settings.write_text(settings)
            machine.start()
        assert cluster.holds_its_key()
