"""Certificates and keys for tokens as plain `openssl` commands make them. What etcd takes is taken, and no more."""

import base64
import contextlib
import http.client
import json
import pathlib
import shlex
import ssl

import pytest
from cluster import Cluster
from etcdctl import distro
from members import READY, SOON, run
from programs import PROGRAM

RSA = "-newkey rsa:2048"
FOR_SERVER = "subjectAltName=IP:127.0.0.1"


def curve(name):
    return f"-newkey ec -pkeyopt ec_paramgen_curve:{name}"


def openssl(line):
    return run("openssl", *shlex.split(line))


def self_signed(name, key=RSA, more=""):
    openssl(f"req -x509 {key} -nodes -keyout {name}.key -out {name}.crt -subj /CN={name} -addext {FOR_SERVER} {more}")


def issue(name, by, key=RSA, extensions="", more=""):
    """Without extensions, OpenSSL before 3.2 writes version 1."""
    openssl(f"req {key} -nodes -keyout {name}.key -out {name}.csr -subj /CN={name}")
    pathlib.Path("extensions").write_text(extensions)
    more += " -extfile extensions" if extensions else ""
    openssl(f"x509 -req -in {name}.csr -CA {by}.crt -CAkey {by}.key -out {name}.crt {more}")


class Single(Cluster):
    def __init__(self):
        super().__init__(1)
        self.work_inside()
        self.member = self.masters[0]
        self.url = f"https://{self.member.client}"

    def start(self, url, flags):
        urls = f"--listen-client-urls {url} --listen-peer-urls {self.member.peer}"
        self.member.running = self.spawn(PROGRAM, "etcd", *f"{urls} {flags}".split())
        return self.member.running

    def start_with_tls(self, own, authority, more=""):
        files = f"--cert-file {own}.crt --key-file {own}.key --trusted-ca-file {authority}.crt"
        self.start(self.url, f"{files} {more}").says(READY)

    def puts(self, name, authority):
        """Whether both Go's client and Quorate's get through."""
        flags = f"--endpoints {self.url} --cacert {authority}.crt --cert {name}.crt --key {name}.key".split()
        commands = [(distro("etcdctl"), *flags, "put"), (PROGRAM, *flags, "kv", "put")]
        return all(run(*command, "k", "v", check=False).returncode == 0 for command in commands)

    def handshake(self, name, flags=""):
        line = f"s_client -connect {self.member.client} -cert {name}.crt -key {name}.key -brief -ign_eof {flags}"
        request = "GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
        done = run("openssl", *line.split(), stdin=request, check=False)
        return done.stdout + done.stderr


@pytest.mark.parametrize(
    ("key", "digest"),
    [(RSA, ""), (curve("P-521"), "-sha256"), (curve("P-521"), "-sha512"), (curve("P-384"), "-sha512")],
    ids=["rsa", "p521-sha256", "p521-sha512", "p384-sha512"],
)
def test_an_authority_serves_with_its_own_certificate_and_takes_those_of_version_1(key, digest):
    with Single() as cluster:
        self_signed("ca", key, digest)
        issue("user", "ca", key, more=digest)
        cluster.start_with_tls("ca", "ca")

        assert cluster.puts("user", "ca") and cluster.puts("ca", "ca")


def test_chain_time_name_and_use_are_checked_for_those_certificates_too():
    key = curve("P-256")
    marked = "basicConstraints=critical,CA:TRUE"
    with Single() as cluster:
        self_signed("ca", key)
        issue("user", "ca", key)
        issue("marked", "ca", key, marked)
        issue("expired", "ca", key, more="-days -1")
        issue("marked-expired", "ca", key, marked, "-days -1")
        issue("for-servers", "ca", key, f"{marked}\nextendedKeyUsage=serverAuth")
        issue("child", "user", key)
        self_signed("stranger", key)

        lines = pathlib.Path("user.crt").read_text().splitlines()
        forged = base64.b64decode("".join(lines[1:-1])).replace(b"\x04user", b"\x04root")
        pathlib.Path("forged.crt").write_text(f"{lines[0]}\n{base64.encodebytes(forged).decode()}{lines[-1]}\n")
        pathlib.Path("forged.key").symlink_to("user.key")
        cluster.start_with_tls("ca", "ca")

        assert all("etcdserver" in cluster.handshake(name) for name in ("user", "marked"))
        for name in ("expired", "marked-expired", "for-servers", "stranger", "forged", "child"):
            assert "alert" in cluster.handshake(name, "-cert_chain user.crt" if name == "child" else ""), name

        elsewhere = f"--endpoints https://localhost:{cluster.member.port} --cacert ca.crt --cert ca.crt --key ca.key"
        assert "is not for localhost" in run(PROGRAM, *elsewhere.split(), "kv", "get", "k", check=False).stderr


@pytest.mark.parametrize(
    ("flags", "logs_in"),
    [("", False), ("--client-cert-auth=false --client-cert-allowed-cn root", False), ("--client-cert-auth", True)],
    ids=["default", "off", "on"],
)
def test_a_common_name_is_a_login_only_with_client_cert_auth(flags, logs_in):
    with Single() as cluster:
        self_signed("ca", curve("P-256"))
        issue("root", "ca", curve("P-256"))
        cluster.start_with_tls("ca", "ca", f"--bcrypt-cost 4 {flags}")

        shown = f"--endpoints {cluster.url} --cacert ca.crt --cert root.crt --key root.key".split()
        etcdctl = (distro("etcdctl"), *shown)
        run(*etcdctl, "user", "add", "root:secret")
        run(*etcdctl, "auth", "enable")

        def status(path, body=None):
            context = ssl.create_default_context(cafile="ca.crt")
            context.load_cert_chain("root.crt", "root.key")
            connection = http.client.HTTPSConnection("127.0.0.1", cluster.member.port, timeout=SOON, context=context)
            with contextlib.closing(connection):
                connection.request("POST" if body else "GET", path, body)
                return connection.getresponse().status

        for command in (etcdctl, (PROGRAM, *shown, "kv")):
            assert (run(*command, "put", "k", "v", check=False).returncode == 0) == logs_in, command
        # As in etcd, no certificate is a login at the gateway.
        assert status("/v3/kv/put", '{"key": "aw=="}') == 400
        for path, body in (("/v1/jobs/list", "{}"), ("/api/v1/jobs", None)):
            assert status(path, body) in ((200,) if logs_in else (400, 401)), path
        assert "OK" in run(*etcdctl, "--user", "root:secret", "put", "k", "v").stdout


def test_a_trusted_certificate_that_is_no_authority_lets_in_only_itself():
    key = curve("P-256")
    with Single() as cluster:
        self_signed("ca", key)
        openssl(f"req {key} -nodes -keyout pinned.key -out pinned.csr -subj /CN=pinned")
        pathlib.Path("extensions").write_text("basicConstraints=CA:FALSE")
        openssl("x509 -req -in pinned.csr -signkey pinned.key -extfile extensions -out pinned.crt")
        issue("root", "pinned", key)
        cluster.start_with_tls("ca", "pinned", "--client-cert-auth")

        assert "etcdserver" in cluster.handshake("pinned")
        assert "alert" in cluster.handshake("root")
        cluster.member.running.says('has the issuer "CN=pinned", which is no authority')


def test_a_folder_of_automatic_certificates_that_others_may_write_is_named():
    with Single() as cluster:
        folder = pathlib.Path("default.etcd/fixtures/client")
        folder.mkdir(parents=True)
        folder.chmod(0o777)

        assert "other users may replace the certificate" in cluster.start(cluster.url, "--auto-tls").says(READY)
        assert (folder / "key.pem").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    ("flags", "taken", "refused"),
    [
        ("--tls-min-version TLS1.3", "-tls1_3", "-tls1_2"),
        ("--tls-max-version TLS1.2", "-tls1_2", "-tls1_3"),
        (
            "--cipher-suites TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_RSA_WITH_AES_128_CBC_SHA",
            "-tls1_2 -cipher CHACHA20",
            "-tls1_2 -cipher AESGCM",
        ),
    ],
    ids=["min", "max", "ciphers"],
)
def test_versions_and_ciphers_are_those_of_the_flags(flags, taken, refused):
    with Single() as cluster:
        self_signed("ca", curve("P-256"))
        cluster.start_with_tls("ca", "ca", flags)

        assert "etcdserver" in cluster.handshake("ca", taken)
        assert "alert" in cluster.handshake("ca", refused)


@pytest.mark.parametrize(
    ("method", "make"),
    [
        ("RS256", "genrsa -traditional"),
        ("PS512", "genpkey -algorithm rsa"),
        ("ES256", "ecparam -genkey -name prime256v1"),
        ("ES384", "genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-384"),
        ("ES512", "ecparam -genkey -name secp521r1"),
        ("EdDSA", "genpkey -algorithm ed25519"),
    ],
)
def test_tokens_are_signed_with_any_key_of_etcds_and_need_no_public_one(method, make):
    with Single() as cluster:
        member = cluster.member
        for name in ("own", "other"):
            openssl(f"{make} -out {name}.key")
            openssl(f"pkey -in {name}.key -pubout -out {name}.pub")

        def start(more):
            return cluster.start(
                member.url, f"--bcrypt-cost 4 --auth-token jwt,sign-method={method},priv-key=own.key{more}"
            )

        start(",pub-key=other.pub").says("are no pair")
        start("").says(READY)
        member.call("auth/user/add", name="root", password="secret")
        member.call("auth/role/add", name="root")
        member.call("auth/user/grant", user="root", role="root")
        member.call("auth/enable")
        token = member.call("auth/authenticate", name="root", password="secret")["token"]
        header, claims, signature = token.split(".")
        assert json.loads(base64.urlsafe_b64decode(header + "=="))["alg"] == method

        member.running.kill()
        start(",pub-key=own.pub").says(READY)
        later = {**json.loads(base64.urlsafe_b64decode(claims + "==")), "exp": 2**32}
        forged = f"{header}.{base64.urlsafe_b64encode(json.dumps(later).encode()).decode().rstrip('=')}.{signature}"
        assert [member.request("/v3/auth/user/list", "{}", Authorization=it)[0] for it in (token, forged)] == [200, 401]
