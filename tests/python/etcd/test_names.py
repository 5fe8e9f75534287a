"""The names in a certificate match a host exactly if they do in etcd, whether a peer is called or calls."""

import contextlib
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from chains import Dns, Files, ip, names
from cryptography.x509 import GeneralName
from programs import PROGRAM
from test_rights import ETCDS, Server, compile_methods

pytestmark = pytest.mark.filterwarnings("ignore:Attribute's length")

CALLED = ["m1.etcd", "M1.Etcd.", "m_1.in.test", "etcd.1", "m-.etcd", "127.0.0.1"]
ALLOWED = "m1.etcd"
# The first caller has its names in the hosts file, and the second in PTR records.
CALLERS = {"127.0.0.2": ["first.one", "a.b.two"], "127.0.0.3": ["first.three", "a.b.four"]}


def near(host: str) -> list[GeneralName]:
    """Names that may or may not be taken for a host's."""
    if host[0].isdigit():
        return [ip(host), ip(f"::ffff:{host}"), Dns(host), Dns(f"*.{host.partition('.')[2]}")]

    host = host.lower().rstrip(".")
    first, _, domain = host.partition(".")
    wildcards = [f"*.{domain}", f"*.{domain.upper()}", f"*.{domain}.", f"*.{host}", f"*.{host.split('.')[-1]}"]
    return list(map(Dns, dict.fromkeys([host, f"{host}.", *wildcards, f"{first[0]}*.{domain}", f"{first}.*"])))


class NameServer(socketserver.BaseRequestHandler):
    """Knows only the PTR records of the second caller."""

    def handle(self) -> None:
        def encoded(name: str) -> bytes:
            return b"".join(bytes([len(label)]) + label.encode() for label in f"{name}.".split("."))

        query, socket = self.request
        question = query[12 : query.index(0, 12) + 5]
        found = list(map(encoded, CALLERS["127.0.0.3"])) if encoded("3.0.0.127.in-addr.arpa") in question else []
        header = query[:2] + bytes([0x85, 0x80 if found else 0x83, 0, 1, 0, len(found), 0, 0, 0, 0])
        records = (bytes.fromhex(f"c00c 000c 0001 00000000 {len(name):04x}") + name for name in found)
        socket.sendto(header + question + b"".join(records), self.client_address)


class Resolving(Server):
    """A member that sees the resolver's files in `folder`."""

    folder: Path

    def spawn(self, *words: object) -> object:
        script = 'for it in hosts resolv.conf; do mount --bind "$0/$it" /etc/$it; done; exec "$@"'
        # The official builds of etcd have only Go's own resolver.
        return super().spawn("env", "GODEBUG=netdns=go", "unshare", "--mount", "sh", "-ec", script, self.folder, *words)


def accepted(server: Server) -> Iterator[str]:
    def chains(host: str) -> list[str]:
        return [server.files.add(repr(name), names(name)) for name in near(host)]

    for host in CALLED:
        yield from (f"{chain} is called as {host}" for chain in chains(host) if server.talks_to(chain, host))
    yield from (f"{chain} is allowed" for chain in chains(ALLOWED) if server.lets_in(chain, server.member.port))

    for address, own in CALLERS.items():
        for chain in (chain for host in (address, *own, "a.stranger") for chain in chains(host)):
            if server.lets_in(chain, server.member.peer_port, address):
                yield f"{chain} calls from {address}"


@pytest.mark.stage("extended")
def test_names_match_as_in_etcd(tmp_path: Path) -> None:
    files, methods = Files(tmp_path), compile_methods(tmp_path)
    files.add("member", names(ip("127.0.0.1"), Dns(ALLOWED)))
    lines = [["127.0.0.1", "localhost", *CALLED[:-1]], ["127.0.0.2", *CALLERS["127.0.0.2"]]]
    (tmp_path / "hosts").write_text("".join(" ".join(line) + "\n" for line in lines))
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.54\n")

    def accepted_by(program: Path) -> set[str]:
        flags = f"--trusted-ca-file={{root}} --client-cert-allowed-hostname={ALLOWED}"
        server = Resolving(program, files, methods, flags)
        server.folder = tmp_path
        with server:
            return set(accepted(server))

    with socketserver.UDPServer(("127.0.0.54", 53), NameServer) as dns, contextlib.ExitStack() as at_end:
        threading.Thread(target=dns.serve_forever).start()
        at_end.callback(dns.shutdown)
        of_etcd, own = accepted_by(ETCDS["3.5"]), accepted_by(PROGRAM)

    assert of_etcd
    wrong = [f"only in {'Quorate' if case in own else 'etcd'}: {case}" for case in sorted(own ^ of_etcd)]
    assert not wrong, "\n".join(wrong)
