"""The plain node: `/v1/data`, its configuration, and starts that fail in several ways."""

import contextlib
import http.client
import json
import pathlib
import signal
import socket
import tempfile
from typing import Any

from members import PORTS, SOON, Member, Running, run, wait_until
from programs import PROGRAM
from stores import Store, refused


def call(master: Member, method: str, path: str, body: str | bytes | None = None) -> tuple[int, Any]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", master.port, timeout=SOON)) as connection:
        connection.request(method, f"/v1/data{path}", body.encode() if isinstance(body, str) else body)
        response = connection.getresponse()
        return response.status, json.loads(response.read())


def test_keys_are_set_read_and_deleted_at_any_master() -> None:
    with Store(PROGRAM, 3) as store:
        leader, follower = store.cluster.leader(), store.cluster.follower()
        assert call(follower, "POST", "", '{"k": "a/ü ?", "v": "<b>"}')[0] == 200
        assert call(follower, "GET", "/a/%C3%BC%20%3F?ignored") == call(leader, "GET", "/a%2F%C3%BC%20%3F") == (200, {"k": "a/ü ?", "v": "<b>"})
        assert call(leader, "POST", "/color", '\ufeff{"V": ""}')[0] == 200 and store.etcdctl("get", "color") == "color\n\n"
        assert [call(follower, method, "/color")[0] for method in ("GET", "DELETE", "DELETE", "GET")] == [200, 200, 200, 404]
        large = {"k": "large", "v": "x" * 1_000_000}
        assert call(follower, "POST", "", json.dumps(large))[0] == 200 and call(leader, "GET", "/large") == (200, large)
        store.first.call("kv/put", key="Yg==", value="/w==")
        mistakes: list[tuple[int, str, str, str, str | bytes | None]] = [
            (400, "no JSON object", "POST", "", "k=v"),
            (400, "UTF-8", "POST", "", '{"k": "a", "v": "b"}'.encode("utf-16")),
            (400, "k is missing", "POST", "", '{"v": "b"}'),
            (400, "v is missing", "POST", "/a", "{}"),
            (400, "v is 7, which is no string", "POST", "/a", '{"v": 7}'),
            (400, 'no field "value"', "POST", "/a", '{"value": "b"}'),
            (400, "another key", "POST", "/a", '{"k": "b", "v": ""}'),
            (400, "key is not provided", "POST", "", '{"k": "", "v": ""}'),
            (400, "key is missing", "DELETE", "/", None),
            (405, "GET, POST or DELETE", "PUT", "/a", None),
            (412, "not UTF-8", "GET", "/b", None),
        ]
        for status, words, method, path, body in mistakes:
            answer = call(follower, method, path, body)
            assert answer[0] == status and words in answer[1]["message"], answer
        assert call(leader, "GET", "/a")[0] == 404
        assert leader.request("/v1/data", '{"k": "a", "v": "b"}', Origin="http://other.example")[0] == 403


def test_imported_nodes_run_and_their_timeout_holds() -> None:
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place), contextlib.ExitStack() as stack:
        masters = [Member(f"node-{letter}") for letter in "cab"]
        nodes = [{"node_id": it.name, "rpc_url": it.peer.removeprefix("http://"), "api_url": it.url} for it in masters]
        pathlib.Path("cluster.json").write_text(json.dumps(nodes), encoding="utf-16")
        for master in masters:
            fields = {"node_id": master.name, "api_port": master.port, "cluster_mode": "static", "cluster_config_path": "cluster.json"}
            times = {"election_timeout_in_millis": 1000, "heartbeat_interval_in_millis": 100, "api_timeout_in_millis": 1500, "rpc_timeout_in_millis": 9}
            pathlib.Path("node.json").write_text(json.dumps({**fields, **times, "write_ahead_log_entry_path": "old/entries"}))
            pathlib.Path(f"{master.name}.toml").write_text(run(PROGRAM, "import", "node", "node.json").stdout)
            master.running = stack.enter_context(Running(PROGRAM, "server", "--config", f"{master.name}.toml"))
        wait_until("a leader", lambda: masters[0].request("/v1/data", '{"k": "a", "v": "b"}')[0] == 200)
        assert sorted(it.name for it in pathlib.Path("old").iterdir()) == ["quorate-1", "quorate-2", "quorate-3"]
        for other in masters[1:]:
            other.running.process.send_signal(signal.SIGSTOP)
        for method, words in (("DELETE", "1.5s is the limit: the change may have been applied"), ("GET", "within 1.5s")):
            status, answer = call(masters[0], method, "/a")
            assert status == 504 and words in answer["message"], answer
        pathlib.Path("node.json").write_text(json.dumps(fields))
        pathlib.Path("defaults.toml").write_text(run(PROGRAM, "import", "node", "node.json").stdout)
        assert 'heartbeat = "500ms"' in run(PROGRAM, "server", "--config", "defaults.toml", "--print-config").stdout
        for text, words in [
            ('{"node_id": "z", "cluster_config_path": "cluster.json"}', 'node_id is "z", and the cluster has ["node-a"'),
            ('{"node_id": "a", "api_prot": 1}', "unknown field `api_prot`"),
            ('{"node_id": "a", "cluster_mode": "k8s"}', "kubernetes.pod"),
        ]:
            pathlib.Path("node.json").write_text(text)
            refused(2, words, PROGRAM, "import", "node", "node.json")


def test_a_start_names_all_parts_that_fail() -> None:
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place), socket.create_server(("127.0.0.1", probes := next(PORTS))):
        server = [PROGRAM, "server", "--node", 1, "--members", f"1=127.0.0.1:{next(PORTS)}/127.0.0.1:{next(PORTS)}", "--data-dir"]
        with Running(*server, "data") as first:
            first.says("starts")
            said = refused(1, "", *server, "data", "--listen-probes", f"127.0.0.1:{probes}").splitlines()
            assert all(words in line for words, line in zip(("listen.peer", "listen.client", "listen.probes", "data", "next:"), said, strict=True)), said
            refused(1, "listen.client", *server, "new")
            assert not pathlib.Path("new").exists()
