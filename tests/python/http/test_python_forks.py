"""The Python client in more than one process: after a fork, and as a pickle or a copy."""

import concurrent.futures
import contextlib
import copy
import ctypes
import gc
import itertools
import os
import pickle
import signal
import threading
import traceback

import pytest
import quorate
from members import SOON
from relay import Relay
from serving import PATIENT, serving

# A server that embeds Python may fork without running Python's hooks.
FORKS = {"python": os.fork, "c": ctypes.PyDLL(None).fork}
FIELDS = [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}]


@pytest.fixture(scope="module")
def alone():
    with serving(1) as cluster:
        yield cluster


@contextlib.contextmanager
def child(work, fork=os.fork):
    """Runs `work` in a child during the block. It must neither raise nor hang."""
    pid = fork()
    if pid == 0:
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(SOON)
            work()
            os._exit(0)
        except BaseException:
            os.write(2, traceback.format_exc().encode())
            os._exit(1)

    yield
    assert os.waitpid(pid, 0)[1] == 0


def in_child(work, fork=os.fork):
    with child(work, fork):
        pass


def write_and_read(client, count=3):
    for _ in range(count):
        key = os.urandom(8)
        client.call("v1/key-value-store/put", key=key, value=key)
        assert client.call("v1/key-value-store/get", key=key)["item"]["value"] == key


@pytest.mark.parametrize("fork", FORKS.values(), ids=FORKS)
def test_parent_children_and_grandchildren_use_one_client_at_once(alone, fork):
    def work():
        write_and_read(alone.client)
        with child(lambda: write_and_read(alone.client), fork):
            write_and_read(alone.client)

    write_and_read(alone.client)
    with child(work, fork), child(work, fork):
        work()


@pytest.mark.parametrize("writes", [0, 1])
def test_a_child_closes_only_its_own_session_and_connections(alone, writes):
    def work():
        write_and_read(relay.client, writes)
        relay.client.close()
        del relay.client
        gc.collect()

    with Relay(alone.masters[0]) as relay:
        write_and_read(relay.client, 1)
        in_child(work)
        write_and_read(relay.client, 1)

        first, *of_child, last = [it["session"] for it in relay.ids()]
        assert first == last and first not in of_child
        assert relay.connections == 1 + writes


@pytest.mark.parametrize("held_route", ["v1/openapi.json", "v1/sessions/open", "v1/key-value-store/put"])
def test_a_fork_during_the_call_of_another_thread(alone, held_route):
    is_held, goes_on = threading.Event(), threading.Event()

    def hold(route, _):
        if route == held_route and not is_held.is_set():
            is_held.set()
            goes_on.wait(SOON)

    with Relay(alone.masters[0], hold) as relay, concurrent.futures.ThreadPoolExecutor() as threads:
        call = threads.submit(write_and_read, relay.client, 1)
        assert is_held.wait(SOON)
        in_child(lambda: write_and_read(relay.client, 1))
        goes_on.set()
        call.result()


def test_parent_and_child_each_get_every_message_of_a_watch(alone):
    def read():
        names = (it["collection"]["name"] for reply in itertools.islice(feed, SOON) for it in reply["messages"])
        assert list(itertools.islice(names, 2)) == ["one", "two"]

    feed = alone.client.watch("v1/feeds/watch", feed="FEED_DEFINITIONS", from_now=True)
    next(feed)
    for name in "one", "two":
        alone.client.call("v1/collections/create", name=name, fields=FIELDS)

    in_child(feed.close)
    in_child(read)
    read()


def test_a_participant_stays_with_the_process_that_joined(alone):
    def work():
        uses = [writer.heartbeat, writer.check, proxy.wait, proxy.write().__enter__, writing.close]
        for use in *uses, node.wait, lambda: node.segments([]):
            with pytest.raises(quorate.LeaseLost, match="forked"):
                use()
        writer.leave()
        proxy.leave()
        node.leave()

    with (
        quorate.Participant(alone.client, quorate.Role.WRITER, "writer", lease=60) as writer,
        quorate.Proxy(alone.client, "proxy", lease=60) as proxy,
        quorate.QueryNode(alone.client, "node", load=pytest.fail, memory_bytes=1 << 20, lease=60) as node,
        contextlib.ExitStack() as writing,
    ):
        writing.enter_context(proxy.write())
        in_child(work)

        for participant in writer, proxy, node:
            alone.client.call("v1/participants/get", id=participant.id)
            for duplicate in copy.copy, copy.deepcopy, pickle.dumps:
                with pytest.raises(TypeError, match="cannot be copied"):
                    duplicate(participant)


@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy, lambda it: pickle.loads(pickle.dumps(it))])
def test_a_client_and_its_copy_both_work(alone, duplicate):
    with quorate.Client(alone.endpoints, patience=PATIENT) as client:
        write_and_read(client, 1)
        with duplicate(client) as other:
            write_and_read(other, 1)
            write_and_read(client, 1)
        write_and_read(client, 1)
