"""Certificates that are wrong, that change, and that are revoked."""

import datetime
import pathlib
import socket
import time
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from fixture import Https, Secured, copy, first_answer, refused
from members import PORTS, SOON, Running, b64, run, wait_until
from programs import PROGRAM

DAY, PEM = datetime.timedelta(days=1), serialization.Encoding.PEM
PUT = ("/v3/kv/put", {"key": b64("k")})


def load(name: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(pathlib.Path(f"{name}.pem").read_bytes())


def sign(builder: x509.CertificateBuilder | x509.CertificateRevocationListBuilder, file: str, by: str = "ca") -> None:
    key: Any = serialization.load_pem_private_key(pathlib.Path(f"{by}-key.pem").read_bytes(), None)
    pathlib.Path(file).write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(PEM))


def spoil() -> None:
    """Makes certificates of a master, each with the fault that its name says."""
    for name in ("expired", "early", "half", "mismatched"):
        copy("master", name)
    good, now = load("master"), datetime.datetime.now()
    for name, start in (("expired", now - 3 * DAY), ("early", now + 2 * DAY)):
        sign(x509.CertificateBuilder(good.issuer, good.subject, good.public_key(), 7, start, start + DAY, list(good.extensions)), f"{name}.pem")
    pathlib.Path("half.pem").write_bytes(good.public_bytes(PEM)[:400])
    pathlib.Path("mismatched.pem").write_bytes(load("master1").public_bytes(PEM))
    run(PROGRAM, "certs", "create", "foreign")


def redate(authority: str, start: datetime.datetime) -> None:
    """Makes an authority's certificate anew with the same name and key, valid for a day."""
    old = load(authority)
    new = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), 7, start, start + DAY, list(old.extensions))
    sign(new, f"{authority}.pem", by=authority)


def revoke(*names: str) -> None:
    now = datetime.datetime.now()
    serials = [x509.RevokedCertificateBuilder(load(name).serial_number, now - DAY).build() for name in names]
    builder = x509.CertificateRevocationListBuilder(load("ca").subject, now - DAY, now + DAY, [], serials)
    sign(builder.add_extension(x509.CRLNumber(len(names)), False), "crl.pem")


def test_a_master_does_not_start_with_a_bad_certificate() -> None:
    with Secured() as cluster:
        spoil()
        for name, words in {
            "expired": "expired.pem has expired on",
            "early": "check this machine's clock",
            "half": "half.pem is cut off",
            "mismatched": "is not the key of mismatched.pem",
            "foreign/master": "the authority does not vouch",
            "root": "lacks the DNS name master.quorate",
            "missing": "missing.pem cannot be read",
        }.items():
            refused(words, PROGRAM, *cluster.server(cluster.first, name))
        # The units start a master again, unless it ends with 2.
        assert [run(PROGRAM, *cluster.server(cluster.first, name), check=False).returncode for name in ("early", "expired")] == [1, 2]
        before = load("ca")
        refused("ca", PROGRAM, "certs", "create", ".")
        assert load("ca") == before and not pathlib.Path("m1").exists()


def test_a_client_that_is_turned_away_is_told_why() -> None:
    with Secured() as cluster:
        spoil()
        cluster.start()
        get = (PROGRAM, "kv", "get", "k", "--endpoints", f"127.0.0.1:{cluster.first.port}")
        refused("this port speaks TLS", *get)
        refused("the server's certificate is of another authority", *get, "--cacert", "foreign/ca.pem")
        refused("needs a client certificate", *cluster.words("kv get k", ""))
        refused("needs a client certificate", "env", "QUORATE_PASSWORD=any", *cluster.words("--user root kv get k", ""))
        refused("the client certificate is of another authority", *cluster.words("kv get k", "foreign/root"))
        assert "certificate expired" in cluster.https("expired").tries(*PUT)[1]
        for port in (cluster.first.port, cluster.first.peer_port):
            assert "this port speaks TLS" in Https(socket.create_connection(("127.0.0.1", port), SOON)).tries("/")[1]
        assert cluster.https().tries("/readyz")[0] == 200
        cluster.first.running.kill()
        cluster.start("--tls-require-certificates")
        refused("the server wants a client certificate", *cluster.words("kv get k", ""))


def test_only_masters_get_in_at_peers_and_executors() -> None:
    with Secured() as cluster:
        spoil()
        cluster.issue("master.quorate")
        cluster.start()
        cluster.agent("--listen", f"127.0.0.1:{(port := next(PORTS))}")
        for at, host, path in ((cluster.first.peer_port, "master", "Discovery/Members"), (port, "executor", "ExecutorService/Logs")):
            names = ("master", "root", "executor", "master.quorate", "", "expired", "foreign/master")
            said = [str(first_answer(cluster.channel(name, at, f"{host}.quorate"), f"/quorate.v1.{path}")) for name in names]
            assert ["only for master.quorate" in it for it in said] == [False, *[True] * 3, *[False] * 3], said
            assert ["UNAVAILABLE" in it for it in said] == [*[False] * 4, *[True] * 3], said


def test_an_expired_authority_vouches_for_nobody_at_any_port() -> None:
    with Secured() as cluster:
        run(PROGRAM, "certs", "create", "old")
        redate("old/ca", datetime.datetime.now() - 3 * DAY)
        trusted = pathlib.Path("ca.pem")
        trusted.write_text(trusted.read_text() + pathlib.Path("old/ca.pem").read_text())
        why = f'has the issuer "{load("old/ca").subject.rfc4514_string()}", which has expired on'

        refused(why, PROGRAM, *cluster.server(cluster.first, "old/master"))
        cluster.start()
        cluster.agent("--listen", f"127.0.0.1:{(port := next(PORTS))}")
        refused("the server refuses the client certificate", *cluster.words("kv get k", "old/root"))
        cluster.first.running.says(why)

        for at, host, path in ((cluster.first.peer_port, "master", "Discovery/Members"), (port, "executor", "ExecutorService/Logs")):
            said = [str(first_answer(cluster.channel(name, at, f"{host}.quorate"), f"/quorate.v1.{path}")) for name in ("master", "old/master")]
            assert ["UNAVAILABLE" in it for it in said] == [False, True], said

        # The master keeps its authority, because it takes no files that a start would refuse.
        redate("ca", datetime.datetime.now() - 3 * DAY)
        refused("the server's certificate has the issuer", *cluster.words("kv get k"))


def test_a_connection_outlives_the_renewal_of_its_authority() -> None:
    with Secured() as cluster:
        cluster.start()
        connection = cluster.https("root")
        connection(*PUT)

        # The new certificate begins after the handshake, as of which the connection is checked again.
        after = int(time.time()) + 1
        wait_until("the next second", lambda: time.time() >= after)
        redate("ca", datetime.datetime.fromtimestamp(after, datetime.UTC).replace(tzinfo=None))
        cluster.first.running.says("the new certificates are in use")
        assert [connection.tries(*PUT)[0] for _ in range(3)] == [200] * 3


def test_a_certificate_without_its_directory_makes_no_majority() -> None:
    with Secured(2) as cluster:
        cluster.start()
        cluster("kv put k v")
        cluster.masters[1].running.kill()
        pathlib.Path("m2").rename("lost")
        with Running(PROGRAM, *cluster.server(cluster.masters[1])) as other:
            other.says("directory")
            refused("", *cluster.words("--timeout 3s kv put k w"))


def test_certificates_and_their_authority_change_without_a_failed_request() -> None:
    with Secured(3) as cluster:
        spoil()
        cluster.start()
        old, term = cluster.https("root"), cluster.first.metric("quorate_term")

        def shown() -> x509.Certificate:
            with cluster.socket("root") as new:
                assert old(*PUT) and Https(new)(*PUT)
                return x509.load_der_x509_certificate(new.getpeercert(True) or b"")

        first = shown()
        for name, words in (("half", "is cut off"), ("expired", "has expired"), ("mismatched", "is not the key")):
            copy(name, "master1")
            wait_until(words, lambda: shown() and words in cluster.first.running.output())
            assert shown() == first and cluster.first.metric("quorate_certificate_reload_failed")
        with open("ca.pem", "ab") as authorities:
            authorities.write(load("foreign/ca").public_bytes(PEM))
        copy("foreign/master", "master1")
        wait_until("the new certificate", lambda: shown() == load("foreign/master"))
        assert cluster.https("foreign/root")(*PUT) and cluster.first.metric("quorate_term") == term


def test_a_revoked_user_and_a_revoked_leader_lose_their_connections() -> None:
    with Secured(3) as cluster:
        cluster.issue("ann")
        revoke()
        cluster.start("--tls-crl", "crl.pem")
        leader = next(it for it in cluster.masters if it.metric("etcd_server_is_leader"))
        cluster.first = next(it for it in cluster.masters if it is not leader)
        ann = cluster.https("ann")
        assert ann(*PUT)
        # A renewal that is refused holds up no revocation.
        copy("root", f"master{cluster.first.node}")
        cluster.first.running.says("the old certificates stay in use")
        revoke("ann", f"master{leader.node}")
        wait_until("the end of her connection", lambda: ann.tries("/livez")[0] == 0)
        refused("the client certificate is revoked", *cluster.words("kv get k", "ann"))
        wait_until("the end of its lead", lambda: not leader.metric("etcd_server_has_leader"))
        cluster("kv put k w")
        assert leader.metric("etcd_debugging_mvcc_current_revision") == 2


def test_handshakes_that_never_end_hold_up_nobody_and_are_closed() -> None:
    with Secured() as cluster:
        cluster.start()
        silent = [cluster.enter_context(socket.create_connection(("127.0.0.1", cluster.first.port), SOON)) for _ in range(100)]
        for connection in silent[::2]:
            connection.sendall(b"\x16\x03\x01\x02\x00\x01")
        silent.append(cluster.socket("root"))
        assert cluster.https("root")(*PUT)
        assert all(connection.recv(1) == b"" for connection in silent)
