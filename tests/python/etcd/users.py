"""etcdctl's users, roles and logins over TLS: each command must print what it does with a real etcd that has the same flags."""

import pathlib
import re
import signal

from chains import AUTHORITY, ip, issue, names, pem, subject
from cluster import EtcdCluster
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from etcdctl import Ctl, distro
from members import PATIENT, Row, Running

# The client's certificate is that of root. ANN and BOB log in with passwords.
SAME = """
auth enable
user add root:secret
auth enable
role add root
user grant-role root root
user add ann:first
user add ann:again
user add bob:other
user add machine --no-password
role add team
role add team
role grant-permission team readwrite a/ --prefix
role grant-permission team read b
role grant-permission team write c e
role grant-permission team read x --from-key
role grant-permission none read b
user grant-role ann team
user grant-role ann none
user grant-role none team
auth enable
user list
user get ann --detail
user get none
role list
role get team
role get none
put b 1
ANN put a/1 v
ANN put b 2
ANN get b
ANN get b --prefix
ANN get a/ --prefix
ANN get y --from-key
ANN put d 1
ANN put d 2 --prev-kv
ANN put e 1
ANN del c e
ANN lock a/lock echo held
ANN user get ann
ANN user get bob
ANN role get team
ANN user list
ANN role add own
ANN auth disable
ANN member remove 77
BOB get b
BOB watch b
get b --user ann:wrong
get b --user none:wrong
role revoke-permission team b
role revoke-permission team b
ANN get b
user revoke-role bob team
user passwd ann --interactive=false
ANN get a/1
get a/1 --user ann:second
role delete team
user get ann
user delete ann
user delete ann
user delete root
user revoke-role root root
role delete root
auth disable
BOB get b
auth enable
"""


def write_certificates(certs: pathlib.Path) -> None:
    """Their keys are on P-256. Those of `quorate certs` are on P-384, with which a handshake of etcd 3.5.1 takes many times as long."""
    authority = issue(None, AUTHORITY)
    (certs / "ca.pem").write_bytes(pem(authority.certificates))
    for name in ("master", "root"):
        chain = issue(authority, names(ip("127.0.0.1")), to=subject(name))
        (certs / f"{name}.pem").write_bytes(pem(chain.certificates[:1]))
        (certs / f"{name}-key.pem").write_bytes(chain.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


def with_tls(program: pathlib.Path, size: int, certs: pathlib.Path) -> EtcdCluster:
    files = {"trusted-ca": "ca", "cert": "master", "key": "master-key"}
    flags = [f"--{side}{flag}-file={certs}/{name}.pem" for side in ("", "peer-") for flag, name in files.items()]
    cluster = EtcdCluster(program, size, *flags, "--client-cert-auth", "--peer-client-cert-auth", "--peer-cert-allowed-cn=master", "--bcrypt-cost=4", *PATIENT)
    for member in cluster.members:
        member.url, member.peer = (url.replace("http", "https") for url in (member.url, member.peer))
    return cluster


def shown(certs: pathlib.Path, start: str = "--") -> str:
    return f"{start}cacert {certs}/ca.pem {start}cert {certs}/root.pem {start}key {certs}/root-key.pem"


def transcript(ctl: Ctl, certs: pathlib.Path) -> list[tuple[str, int, str]]:
    said = []
    for line in SAME.strip().splitlines():
        done = ctl.tries(f"{shown(certs)} {line}".replace(" ANN ", " --user ann:first ").replace(" BOB ", " --user bob:other "), "second\n")
        said.append((line, done.returncode, re.sub(r'\{"level".*\n', "", done.stdout + done.stderr)))
    return said


def imported(program: pathlib.Path, source: Ctl, certs: pathlib.Path) -> None:
    """The token with which the import began has ended when it finishes."""
    with EtcdCluster(program, 1) as target:
        words = f"--endpoints {target.urls()} import etcd --follow --from {source.endpoints} --from-user root {shown(certs, '--from-')}"
        with Running("env", "QUORATE_FROM_PASSWORD=secret", program, *words.split()) as copy:
            copy.says("following")
            source(f"{shown(certs)} user passwd root --interactive=false", stdin="secret\n")
            copy.process.send_signal(signal.SIGINT)
            copy.says("2 keys and")


def suite(program: pathlib.Path, client: pathlib.Path) -> list[Row]:
    with EtcdCluster(program, 0) as empty:
        write_certificates(certs := empty.place)
        with with_tls(program, 3, certs) as cluster, with_tls(distro("etcd"), 1, certs) as etcd:
            own, other = Ctl(client, cluster.members[0].url), Ctl(client, etcd.urls())
            different = [pair for pair in zip(transcript(own, certs), transcript(other, certs)) if pair[0] != pair[1]]
            assert not different, "\n".join(f"Quorate: {own}\netcd:    {other}" for own, other in different)
            imported(program, other, certs)
            return [Row("`etcdctl` over TLS", own("version").split()[-1], "auth, role, user, and authenticated key access", len(own.commands), "")]
