"""Chains of certificates, sound and faulty. Each is named after what sets it apart from a plain one."""

import datetime
import functools
import ipaddress
import itertools
import pathlib
import ssl
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509 import DNSName as Dns
from cryptography.x509 import RFC822Name as Email
from cryptography.x509 import UniformResourceIdentifier as Uri
from cryptography.x509.name import _ASN1Type
from cryptography.x509.oid import ExtendedKeyUsageOID as Use
from cryptography.x509.oid import ExtensionOID, NameOID

NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)
SERIALS = itertools.count(1000)
UNKNOWN = x509.ObjectIdentifier("1.3.6.1.4.1.32473.1")


class Extension(NamedTuple):
    value: x509.ExtensionType
    critical: bool = False


class Chain(NamedTuple):
    key: ec.EllipticCurvePrivateKey
    # From the key's own certificate up to the root.
    certificates: list[x509.Certificate]


def ip(text: str) -> x509.IPAddress:
    return x509.IPAddress(ipaddress.ip_network(text) if "/" in text else ipaddress.ip_address(text))


def names(*listed: x509.GeneralName, critical: bool = False) -> Extension:
    return Extension(x509.SubjectAlternativeName(listed), critical)


def uses(*listed: x509.ObjectIdentifier) -> Extension:
    return Extension(x509.ExtendedKeyUsage(listed))


def raw(oid: x509.ObjectIdentifier, der: bytes, critical: bool = False) -> Extension:
    return Extension(x509.UnrecognizedExtension(oid, der), critical)


def permits(name: x509.GeneralName) -> Extension:
    return Extension(x509.NameConstraints([name], None), critical=True)


def excludes(name: x509.GeneralName) -> Extension:
    return Extension(x509.NameConstraints(None, [name]), critical=True)


def subject(*common_names: str) -> x509.Name:
    # Without the private argument, the library writes no empty name.
    common = [x509.NameAttribute(NameOID.COMMON_NAME, name, _validate=False) for name in common_names]
    return x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "tests"), *common])


def issue(by: Chain | None, *extensions: Extension, to: x509.Name | None = None, days: int = 0) -> Chain:
    """Without an issuer, the certificate signs itself. It is valid around the time so many days from now."""
    key, serial = ec.generate_private_key(ec.SECP256R1()), next(SERIALS)
    name = to or subject(f"number {serial}")
    issuer = by.certificates[0].subject if by else name

    middle = NOW + days * DAY
    builder = x509.CertificateBuilder(issuer, name, key.public_key(), serial, middle - DAY, middle + DAY)
    for extension in extensions:
        builder = builder.add_extension(*extension)

    certificate = builder.sign(by.key if by else key, hashes.SHA256())
    return Chain(key, [certificate, *(by.certificates if by else [])])


AUTHORITY = Extension(x509.BasicConstraints(True, None), critical=True)

# Each is tried on a leaf, on an intermediate and on a root.
EXTENSIONS = {
    "any usage": uses(Use.ANY_EXTENDED_KEY_USAGE),
    "usage for clients": uses(Use.CLIENT_AUTH),
    "usage for servers": uses(Use.SERVER_AUTH),
    "unknown usage": uses(UNKNOWN),
    "key usage for signatures": Extension(x509.KeyUsage(True, *[False] * 8), critical=True),
    "critical policies": Extension(x509.CertificatePolicies([x509.PolicyInformation(UNKNOWN, None)]), critical=True),
    "critical policy constraints": Extension(x509.PolicyConstraints(0, None), critical=True),
    "critical inhibitAnyPolicy": Extension(x509.InhibitAnyPolicy(0), critical=True),
    "damaged policies": raw(ExtensionOID.CERTIFICATE_POLICIES, b"\x05\0"),
    "unknown extension": raw(UNKNOWN, b"\x05\0"),
    "unknown critical extension": raw(UNKNOWN, b"\x05\0", critical=True),
    "critical URI": names(Uri("spiffe://in.test/a"), critical=True),
    "critical name of unknown kind": names(x509.RegisteredID(UNKNOWN), critical=True),
    "malformed URI": names(Uri("spiffe://in.test/%zz")),
}

# A constraint, and names to try below it.
CONSTRAINTS: dict[str, tuple[x509.GeneralName, list[x509.GeneralName]]] = {
    "DNS in.test": (Dns("in.test"), [*map(Dns, ["in.test", "a.IN.test", "within.test"]), Uri("urn:a:b")]),
    "DNS a.in.test": (Dns("a.in.test"), [Dns("*.in.test")]),
    "DNS etcd": (Dns("etcd"), [*map(Dns, ["*.etcd", "*.other", "a-.etcd", "etcd.1"])]),
    "IP 127.0.0.0/24": (ip("127.0.0.0/24"), [*map(ip, ["127.0.0.1", "127.0.1.1", "::1"])]),
    "email in.test": (Email("in.test"), [Email("a@in.test"), Email("a@out.test")]),
    "URI .in.test": (Uri(".in.test"), [Uri("spiffe://in.test/a"), Uri("spiffe://a.in.test/a")]),
    "URI in.test": (
        Uri("in.test"),
        [
            *map(Uri, ["spiffe://in.test/a", "spiffe://a.IN.test:1/a", "spiffe://within.test/a"]),
            *map(Uri, ["spiffe://in.test@out.test/a", "spiffe://127.0.0.1/a", "urn:a:b"]),
        ],
    ),
}


def by_issuers(root: Chain) -> Iterator[tuple[str, Chain]]:
    """Chains whose fate depends on no flag. All their roots are trusted."""
    for name, extension in EXTENSIONS.items():
        yield f"leaf with {name}", issue(root, extension)
    yield "leaf expired", issue(root, days=-2)
    yield "leaf not valid yet", issue(root, days=2)
    yield "leaf marked as authority", issue(root, AUTHORITY)
    yield "leaf that is itself trusted", issue(None, uses(Use.CLIENT_AUTH))

    # Quorate checks a rewritten copy of such a leaf, which must not lose the fault.
    rewritten = (EXTENSIONS["critical policies"], EXTENSIONS["critical URI"])
    impostor = Chain(issue(None).key, root.certificates)
    yield "rewritten leaf signed by another key", issue(impostor, *rewritten)
    yield "rewritten leaf for servers", issue(root, *rewritten, uses(Use.SERVER_AUTH))

    for place, above in (("root", None), ("intermediate", root)):
        for name, extension in EXTENSIONS.items():
            # etcd does not start with a root that it cannot read.
            if above or name not in ("damaged policies", "malformed URI"):
                yield f"{place} with {name}", issue(issue(above, AUTHORITY, extension))
        yield f"{place} expired", issue(issue(above, AUTHORITY, days=-2))
        yield f"{place} not valid yet", issue(issue(above, AUTHORITY, days=2))
        yield f"{place} with CA:FALSE", issue(issue(above, Extension(x509.BasicConstraints(False, None))))
        yield f"{place} without basic constraints", issue(issue(above, uses(Use.CLIENT_AUTH)))

        last = issue(above, Extension(x509.BasicConstraints(True, 0)))
        yield f"{place} with path length kept", issue(last)
        yield f"{place} with path length broken", issue(issue(last, AUTHORITY))

        for rule, (name, (constraint, tried)) in itertools.product((permits, excludes), CONSTRAINTS.items()):
            issuer = issue(above, AUTHORITY, rule(constraint))

            # Names are matched alike at both places, so one is enough for a root.
            for it in tried if above else tried[:1]:
                yield f"{place} {rule.__name__} {name}: {it.value}", issue(issuer, names(it))

    for_uris = issue(root, AUTHORITY, permits(Uri("in.test")))
    inside, outside = Uri("spiffe://in.test"), Uri("spiffe://out.test")
    yield "second URI not permitted", issue(for_uris, names(inside, outside))
    yield "URI not permitted two levels up", issue(issue(for_uris, AUTHORITY), names(outside))
    yield "intermediate's own URI permitted", issue(issue(for_uris, AUTHORITY, names(inside)), names(inside))
    yield "intermediate's own URI not permitted", issue(issue(for_uris, AUTHORITY, names(outside)), names(inside))

    for_hosts = issue(root, AUTHORITY, permits(Dns("in.test")))
    yield "host not permitted beside a URI", issue(for_hosts, names(inside, Dns("out.test")))


def by_common_names(root: Chain) -> Iterator[tuple[str, Chain]]:
    yield "no CN", issue(root, to=subject())
    yield "empty CN", issue(root, to=subject(""))
    for common in ("root", "ROOT", "root alice", "alice root"):
        yield f"CN {common}", issue(root, to=subject(*common.split()))
    for encoding in (_ASN1Type.PrintableString, _ASN1Type.T61String, _ASN1Type.BMPString):
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "root", encoding)])
        yield f"CN root as {encoding.name}", issue(root, to=name)


def by_hosts(root: Chain) -> Iterator[tuple[str, Chain]]:
    yield "CN a.in.test", issue(root, to=subject("a.in.test"))
    yield "URI a.in.test", issue(root, names(Uri("spiffe://a.in.test")))
    for host in ("A.IN.test", "b.in.test", "*.in.test", "*.test"):
        yield f"DNS {host}", issue(root, names(Dns(host)))


def by_addresses(root: Chain) -> Iterator[tuple[str, Chain]]:
    yield "no address", issue(root)
    for host in ("localhost", "127.0.0.1", "*.out.test"):
        yield f"DNS {host}", issue(root, names(Dns(host)))
    for address in ("127.0.0.1", "127.0.0.2", "::ffff:127.0.0.1"):
        yield f"IP {address}", issue(root, names(ip(address)))

    yield "IP 127.0.0.2 and localhost", issue(root, names(ip("127.0.0.2"), Dns("localhost")))
    yield "IP 127.0.0.2 and a URI", issue(root, names(ip("127.0.0.2"), Uri("spiffe://a.in.test")))
    yield "IP 127.0.0.2 and CN root", issue(root, names(ip("127.0.0.2")), to=subject("root"))

    # Names that cannot be read must not count as no names, with which a peer may call from anywhere.
    yield "IP of 3 bytes", issue(root, raw(ExtensionOID.SUBJECT_ALTERNATIVE_NAME, bytes.fromhex("3005 8703 7f0000")))
    yield "DNS that is no text", issue(root, raw(ExtensionOID.SUBJECT_ALTERNATIVE_NAME, bytes.fromhex("3003 8201 ff")))


def pem(certificates: Iterable[x509.Certificate]) -> bytes:
    return b"".join(it.public_bytes(Encoding.PEM) for it in certificates)


def revocations(by: Chain, revoked: Iterable[x509.Certificate]) -> bytes:
    builder = x509.CertificateRevocationListBuilder(by.certificates[0].subject, NOW - DAY, NOW + DAY)
    for it in revoked:
        builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(it.serial_number, NOW - DAY).build())
    return builder.sign(by.key, hashes.SHA256()).public_bytes(Encoding.DER)


class Files:
    """All chains, each in one file with its key. The name "none" stands for no certificate."""

    def __init__(self, folder: pathlib.Path) -> None:
        root = issue(None, AUTHORITY)
        self.groups = {
            "issuers": dict(by_issuers(root)),
            "common names": dict(by_common_names(root)),
            "hosts": dict(by_hosts(root)),
            "addresses": dict(by_addresses(root)),
            "revoked": {
                "revoked": issue(root),
                "revoked intermediate": issue(issue(root, AUTHORITY)),
                "revoked by another issuer": issue(issue(root, AUTHORITY)),
            },
        }

        named = {name: chain for group in self.groups.values() for name, chain in group.items()}
        for name, issuer in (("member", root), ("unknown root", issue(None, AUTHORITY))):
            named[name] = issue(issuer, names(ip("127.0.0.1"), Dns("a.in.test")), to=subject("root"))
        self.context = functools.cache(self.new_context)

        self.chains: dict[str, pathlib.Path] = {}
        self.folder, self.issuer = folder, root
        for name, chain in named.items():
            self.write(name, chain)

        self.root, self.roots, self.revoked = folder / "root.pem", folder / "roots.pem", folder / "revoked.crl"
        self.root.write_bytes(pem(root.certificates))
        self.roots.write_bytes(pem(dict.fromkeys(it.certificates[-1] for it in self.groups["issuers"].values())))

        places = {"revoked": 0, "revoked intermediate": 1, "revoked by another issuer": 0}
        self.revoked.write_bytes(revocations(root, (named[name].certificates[at] for name, at in places.items())))

    def write(self, name: str, chain: Chain) -> None:
        key = chain.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        path = self.chains.setdefault(name, self.folder / f"{len(self.chains)}.pem")
        path.write_bytes(pem(chain.certificates[:-1] or chain.certificates) + key)

    def add(self, name: str, *extensions: Extension) -> str:
        """Lets the root issue one more certificate. Returns its name."""
        self.write(name, issue(self.issuer, *extensions))
        return name

    def new_context(self, chain: str) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.root)
        if chain != "none":
            context.load_cert_chain(self.chains[chain])
        return context
