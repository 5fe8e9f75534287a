"""The promises of the client in net/python."""

import concurrent.futures
import contextlib
import decimal
import itertools
import pickle
import signal
import ssl
import sys
import threading
import time

import numpy as np
import pytest
import quorate
from cluster import Cluster, Master
from members import SOON, run, wait_until
from programs import EXAMPLES, PROGRAM, ROOT
from quorate import Code
from relay import Relay
from serving import PATIENT, serving

FIELDS = [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}]
CREATE = "v1/collections/create"


@pytest.fixture(scope="module")
def alone():
    """One master, which the tests leave running."""
    with serving(1) as cluster:
        yield cluster


@contextlib.contextmanager
def refused(code):
    with pytest.raises(quorate.Refused) as caught:
        yield
    assert caught.value.code is code, caught.value


def test_pip_installs_it_with_its_types_and_it_needs_nothing_else(alone, tmp_path):
    flags = ["--no-index", "--no-build-isolation", "--no-cache-dir", "--no-compile", "--target", tmp_path]
    run(sys.executable, "-m", "pip", "install", *flags, ROOT / "net/python")
    assert (tmp_path / "quorate/py.typed").exists()

    version = run(PROGRAM, "--version").stdout.split()[1]
    assert [it.name for it in tmp_path.glob("*.dist-info")] == [f"quorate-{version}.dist-info"]

    licence = tmp_path / f"quorate-{version}.dist-info/licenses/LICENSE"
    assert licence.read_text() == (ROOT / "LICENSE").read_text()

    # -S: without any other package.
    program = f"import quorate; print(quorate.Client({alone.endpoints!r}).timestamp())"
    assert int(run("env", f"PYTHONPATH={tmp_path}", sys.executable, "-S", "-c", program).stdout) > 0


def test_numbers_and_bytes_come_back_as_they_went(alone):
    revision = alone.client.call("v1/key-value-store/put", key=b"\xff", value=b"\x00\xfe")["revision"]
    item = alone.client.call("v1/key-value-store/get", key=b"\xff")["item"]

    assert item["value"] == b"\x00\xfe"
    assert isinstance(revision, int)
    with pytest.raises(quorate.Refused, match=str(2**63 + 1)):
        alone.client.call("v1/participants/get", id=2**63 + 1)


@pytest.mark.parametrize("three", [np.int64(3), np.uint64(3), np.int32(3), np.uint8(3), np.array(3)])
def test_numpy_numbers_are_sent_as_numbers(alone, three):
    fields = np.array([{**FIELDS[0], "primary_key": np.True_}])
    name = np.str_(f"{type(three).__name__}_channels")
    assert alone.client.call(CREATE, name=name, fields=fields, channels=three)["channels"] == 3


def test_an_array_in_the_place_of_bytes_is_sent_as_its_memory(alone):
    alone.client.call("v1/key-value-store/put", key=memoryview(b"array"), value=np.array([1, 9, 2], "<u2")[::2])
    assert alone.client.call("v1/key-value-store/get", key=b"array")["item"]["value"] == b"\1\0\2\0"
    with pytest.raises(TypeError, match=r"value is .*an array of numbers"):
        alone.client.call("v1/key-value-store/put", key=b"array", value=np.array([b"text"], object))


@pytest.mark.parametrize("value", [{3}, decimal.Decimal(3), np.complex64(3)])
def test_a_value_that_json_lacks_is_rejected_with_its_field(alone, value):
    with pytest.raises(TypeError, match=r"channels is .*3.*: it must be a number"):
        alone.client.call(CREATE, name="odd", fields=FIELDS, channels=value)


@pytest.mark.parametrize("mebibytes", [2, 5, 20, 60])
def test_a_request_that_is_too_large_is_refused_with_the_limit(alone, mebibytes):
    with pytest.raises(quorate.Refused, match=r"\d{6,}"):
        alone.client.call("v1/key-value-store/put", key=b"large", value=bytes(mebibytes << 20))
    assert alone.client.timestamp() > 0


def test_a_watch_outlasts_an_outage_that_ends_a_call(caplog):
    with serving(1) as cluster, concurrent.futures.ThreadPoolExecutor() as threads:
        (master,) = cluster.masters
        client = cluster.enter_context(quorate.Client(cluster.endpoints, patience=PATIENT))
        client.timestamp()
        client.patience = quorate.Patience(total=0.1)
        feed = client.watch("v1/feeds/watch", feed="FEED_DEFINITIONS", from_now=np.True_)
        next(feed)

        master.running.kill()
        names = (it["collection"]["name"] for reply in itertools.islice(feed, SOON) for it in reply["messages"])
        name = threads.submit(next, names)
        try:
            wait_until("the patience is used up", lambda: "keeps waiting" in caplog.text or name.done())
        finally:
            cluster.start_master(master)

        cluster.client.call(CREATE, name="after", fields=FIELDS)
        assert name.result() == "after"


def test_a_refusal_has_its_code(alone):
    client = alone.client
    client.call(CREATE, name="taken", fields=FIELDS)

    with refused(Code.ALREADY_EXISTS):
        client.call(CREATE, name="taken", fields=FIELDS)
    with refused(Code.NOT_FOUND):
        client.call("v1/collections/get", name="missing")
    with refused(Code.PRECONDITION):
        next(client.watch("v2/routes/watch", collection="taken"))
    with refused(Code.INVALID):
        client.call("v1/collections/get", colour="green")
    with refused(Code.INVALID):
        client.call("v1/collections/fetch")


def test_a_change_whose_answer_is_lost_is_applied_once(alone):
    with Relay(alone.masters[0], lambda route, _: route == CREATE and len(relay.ids()) == 1) as relay:
        # Applied twice, it would be refused.
        created = relay.client.call(CREATE, name="once", fields=FIELDS)

        assert created == alone.client.call("v1/collections/get", name="once")
        assert len(relay.ids()) == 2
        assert relay.connections == 2, "all calls before the loss share a connection"


def test_a_change_goes_on_in_a_new_session_only_if_it_was_not_applied(alone):
    def ends_the_session(route, request):
        if request.get("name") != "unsure":
            return False
        alone.client.call("v1/sessions/close", session=request["request_id"]["session"])
        return len(relay.ids()) == 4

    with Relay(alone.masters[0], ends_the_session) as relay:
        relay.client.call(CREATE, name="first", fields=FIELDS)
        alone.client.call("v1/sessions/close", session=relay.ids()[0]["session"])
        relay.client.call(CREATE, name="second", fields=FIELDS)

        with pytest.raises(quorate.Unavailable, match="may have been applied"):
            relay.client.call(CREATE, name="unsure", fields=FIELDS)


def test_threads_share_a_client(alone):
    def put(number):
        return alone.client.call("v1/key-value-store/put", key=b"shared", value=b"%d" % number)["revision"]

    with concurrent.futures.ThreadPoolExecutor(8) as threads:
        revisions = sorted(threads.map(put, range(64)))
    assert revisions == list(range(revisions[0], revisions[0] + 64))


def test_a_call_that_nobody_answers_names_each_endpoint():
    first, second = Master(1).client, Master(2).client
    with pytest.raises(quorate.Unavailable, match=f"{first}: .*refused.*{second}: .*refused"):
        quorate.Client([first, second], patience=quorate.Patience(total=1)).timestamp()


def test_calls_and_a_feed_outlast_a_killed_leader_and_a_frozen_master():
    with serving(3) as cluster:
        leader = cluster.leader()
        others = [master for master in cluster.masters if master is not leader]
        endpoints = [master.client for master in [leader, *others]]
        client = cluster.enter_context(quorate.Client(endpoints, patience=PATIENT))

        client.call(CREATE, name="earlier", fields=FIELDS)
        feed = client.watch("v1/feeds/watch", feed="FEED_DEFINITIONS", from_now=True)
        # A reply comes each second, so a lost message fails the test in time.
        names = (it["collection"]["name"] for reply in itertools.islice(feed, SOON) for it in reply["messages"])
        assert next(feed)["messages"] == []
        client.call(CREATE, name="before", fields=FIELDS)
        assert next(names) == "before"

        leader.running.kill()
        client.call(CREATE, name="between", fields=FIELDS)
        assert next(names) == "between"
        client.call(CREATE, name="after", fields=FIELDS)
        assert next(names) == "after"

        # It accepts connections, and answers none.
        cluster.start_master(leader).says("starts")
        wait_until("the master is back", lambda: leader.request("/readyz")[0] == 200)
        leader.running.process.send_signal(signal.SIGSTOP)
        with quorate.Client(endpoints, patience=quorate.Patience(0.5, PATIENT.total)) as fresh:
            assert fresh.call("v1/collections/get", name="after")["name"] == "after"
        leader.running.process.send_signal(signal.SIGCONT)


def proxies_tick(client):
    return client.call("v2/ticks/get")["proxies"]["tick"]


def test_no_tick_passes_a_write(alone):
    with Relay(alone.masters[0]) as relay, quorate.Proxy(relay.client, "holds") as proxy:
        with proxy.write() as timestamp:
            # Without the hold, the third heartbeat from now would pass the timestamp.
            enough = len(relay.requests) + 4
            wait_until("heartbeats", lambda: len(relay.requests) >= enough)
            assert proxies_tick(alone.client) <= timestamp

        wait_until("the tick goes on", lambda: proxies_tick(alone.client) > timestamp)

    with refused(Code.NOT_FOUND):
        alone.client.call("v1/participants/get", id=proxy.id)


def test_a_write_that_outlasts_the_lease_is_not_acknowledged(alone):
    cut = threading.Event()
    relay = Relay(alone.masters[0], lambda route, _: cut.is_set() and route == "v2/participants/heartbeat")

    with relay, quorate.Proxy(relay.client, "cut off", lease=1) as proxy:
        with pytest.raises(quorate.LeaseLost), proxy.write():
            cut.set()
            # The write takes as long as the lease.
            time.sleep(1)

        assert cut.is_set(), "the lease has held until the write began"
        cut.clear()


def test_a_removed_proxy_writes_no_more(alone):
    with quorate.Proxy(alone.client, "removed") as proxy:
        alone.client.call("v1/participants/remove", id=proxy.id)
        with refused(Code.NOT_FOUND):
            proxy.wait()

        with pytest.raises(quorate.LeaseLost), proxy.write():
            pytest.fail("it has given a timestamp")


def test_certificates_and_passwords():
    with Cluster(1, "--tls-ca", "ca.pem", "--tls-cert", "master.pem", "--tls-key", "master-key.pem") as cluster:
        cluster.work_inside()
        run(PROGRAM, "certs", "create", ".")
        cluster.start_masters()

        root = [PROGRAM, "--endpoints", cluster.endpoints, "--cacert", "ca.pem", "--cert", "root.pem"]
        root += ["--key", "root-key.pem"]
        run(*root, "user", "add", "root", "--role", "root", "--no-password")
        run(*root, "user", "add", "ann", stdin="a long secret")
        run(*root, "auth", "enable")

        def connect(tls, login=None):
            return cluster.enter_context(quorate.Client(cluster.endpoints, tls=tls, login=login, patience=PATIENT))

        trusting, certified = ssl.create_default_context(cafile="ca.pem"), ssl.create_default_context(cafile="ca.pem")
        certified.load_cert_chain("root.pem", "root-key.pem")
        # The default from Python 3.13 on.
        certified.verify_flags |= ssl.VERIFY_X509_STRICT
        assert connect(certified).call("v1/users/list")["caller"] == "root"

        ann = connect(trusting, ("ann", "a long secret"))
        assert ann.call("v1/users/list")["caller"] == "ann"
        with refused(Code.DENIED):
            ann.call(CREATE, name="hers", fields=FIELDS)
        with pytest.raises(quorate.Refused, match=r"\d{6,}"):
            connect(certified).call("v1/key-value-store/put", key=b"large", value=bytes(20 << 20))
        with refused(Code.UNAUTHENTICATED):
            connect(trusting, ("ann", "a guess")).call("v1/users/list")

        with pytest.raises(quorate.Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
            connect(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)).timestamp()


def test_a_text_in_the_place_of_bytes_is_sent_as_utf_8(alone):
    # Both are valid base64 as well.
    alone.client.call("v1/key-value-store/put", key="tint", value="blue")
    assert alone.client.call("v1/key-value-store/get", key=b"tint")["item"]["value"] == b"blue"


def test_a_rejection_by_an_application_is_a_refusal_with_its_value():
    with Cluster(1, program=EXAMPLES / "counters") as cluster:
        cluster.start_masters()
        with quorate.Client(cluster.endpoints, patience=PATIENT) as client:
            assert client.call("v2/application/call", command="a") == {"reply": 1}

            with pytest.raises(quorate.Rejected) as caught:
                client.call("v2/application/query", query="b")

    assert pickle.loads(pickle.dumps(caught.value)).rejection == "there is no counter b"
