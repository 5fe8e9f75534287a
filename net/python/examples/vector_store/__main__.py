"""A small vector store on Quorate. This runs one of its processes; see docs/reference/python.md for the design."""

import argparse
import logging
import os
import pathlib
import signal
import ssl
import sys

import query_node
import quorate
import writer
from bulk import Bulk
from compactor import Compactor
from process import Process, log
from proxy import Proxy

# Those of `quorate dev`.
DEV_MASTERS = "127.0.0.1:7701,127.0.0.1:7703,127.0.0.1:7705"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("role", choices=["proxy", "writer", "query-node", "compactor", "import", "repair"])
    parser.add_argument("--endpoints", default=DEV_MASTERS, help="the masters, with commas between them")
    parser.add_argument("--cacert", help="the file with the CA's certificate, if the masters use TLS")
    parser.add_argument("--user", help="logs in as this user, with the password in QUORATE_PASSWORD")
    parser.add_argument("--directory", type=pathlib.Path, default="vectors", help="for row logs and segments")
    parser.add_argument("--collection", default="photos", help="of a proxy, an import or a repair")
    parser.add_argument("--listen", default="127.0.0.1:0", help="where others reach this process; port 0 = any")
    parser.add_argument("--name", help="in the lists of the cluster, in place of the role and the process id")
    parser.add_argument("--lease", type=float, default=5, help="in seconds")
    parser.add_argument("--memory-bytes", type=int, default=1 << 30, help="of a query node")
    parser.add_argument("--zone", help="of a query node, for `quorate collection load --spread zone`")
    parser.add_argument("--host", help="of a query node, in place of the host in --listen")
    parser.add_argument("--identity", default="", help="of a query node, which then keeps its segments in a restart")
    parser.add_argument("--restart-grace", type=float, help="in seconds: how long such a restart may take")
    parser.add_argument("--file", type=pathlib.Path, default="rows.npz", help="to import: arrays `ids` and `vectors`")
    parser.add_argument("--former-id", type=int, help="to repair a collection that was created again: its earlier id")
    parser.add_argument("--keep-garbage", type=float, default=86_400, help="in seconds: a backup is good for so long")
    return parser.parse_args()


def connect(flags: argparse.Namespace) -> quorate.Client:
    if flags.user and "QUORATE_PASSWORD" not in os.environ:
        raise ValueError("--user needs a password: set QUORATE_PASSWORD")

    try:
        tls = ssl.create_default_context(cafile=flags.cacert) if flags.cacert else None
    except OSError as error:
        raise ValueError(f"--cacert {flags.cacert} is not a readable certificate in PEM format: {error}") from error

    login = (flags.user, os.environ["QUORATE_PASSWORD"]) if flags.user else None
    return quorate.Client(flags.endpoints, tls=tls, login=login)


def main(flags: argparse.Namespace, client: quorate.Client) -> None:
    name = flags.name or flags.identity or f"{flags.role}-{os.getpid()}"
    logging.basicConfig(level=logging.INFO, format=f"%(asctime)s {name} %(message)s")
    flags.directory.mkdir(parents=True, exist_ok=True)
    process = Process(client, flags.directory, name, flags.lease)

    match flags.role:
        case "proxy":
            Proxy(process, flags.collection).run(flags.listen)
        case "writer":
            writer.run(process, flags.listen)
        case "query-node":
            labels = {label: value for label, value in (("zone", flags.zone), ("host", flags.host)) if value}
            restarts = {"identity": flags.identity, "restart_grace": flags.restart_grace}
            query_node.run(process, flags.listen, memory_bytes=flags.memory_bytes, labels=labels, **restarts)
        case "compactor":
            Compactor(process, flags.keep_garbage).run()
        case "import":
            Bulk(process, flags.collection).import_file(flags.file)
        case "repair":
            Bulk(process, flags.collection).repair(flags.former_id)


if __name__ == "__main__":
    given = arguments()
    # A process that leaves the cluster spares the searches a wait for the end of its lease.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    try:
        with connect(given) as masters:
            main(given, masters)
    except (quorate.Error, OSError, ValueError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        log.info("has ended")
