"""The routes of DM's OpenAPI."""

from typing import Any

from members import wait_until
from migration import Migration, copied, grow, started


def assert_a_load_into_a_database_is_not_tied_to_its_worker(cluster: Migration) -> None:
    """The worker only registers, so nothing connects to these servers."""
    cluster.http("POST", "/v1/workers/register", {"name": "own", "incarnation": 1, "ttl_ms": 600_000})
    server = {"host": "127.0.0.1", "port": 3306, "user": "u", "password": "p"}
    source = {"source_name": "db", "enable": True, **server}
    cluster.http("POST", "/api/v1/sources", {"source": source, "worker_name": "own"}, 201)

    task = {"name": "load", "task_mode": "all", "on_duplicate": "error", "target_config": server}
    cluster.http("POST", "/api/v1/tasks", {"task": {**task, "source_config": {"source_conf": [{"source_name": "db"}]}}}, 201)
    cluster.http("POST", "/v1/sources/change", {"control_task": {"action": "STAGE_ACTION_RESUME", "task": "load"}})

    cluster.row("task status load", unit="load", expected="Running", worker="own")
    (status,) = cluster.http("POST", "/v2/sources/list", {"name": "db"})["sources"]
    assert status["subtasks"][0]["load_worker"] == ""


def test_sources_tasks_masters_and_workers() -> None:
    with started() as cluster:

        def api(line: str, body: object = None, code: int = 200) -> Any:
            method, path = line.split()
            return cluster.http(method, f"/api/v1/{path}", body, code)

        def stage(wanted: str) -> None:
            wait_until(wanted, lambda: api("GET tasks/t/status?source_name_list=s")["data"][0]["stage"] == wanted)

        cluster.worker("a")
        other = cluster.worker("b")
        grow("s")
        source = {"source_name": "s", "path": "s.log", "enable": True}
        assert api("POST sources", {"source": source, "worker_name": "b"}, 201)["password"] == "******"
        assert "exists" in api("POST sources", {"source": source}, 400)["error_msg"]
        assert "port must be" in api("POST sources", {"source": {"source_name": "x", "host": "h", "port": "1"}}, 400)["error_msg"]
        assert "of one kind" in api("POST sources", {"source": {**source, "host": "h"}}, 400)["error_msg"]
        api("GET sources/none", code=404)
        assert api("GET sources/s/status") == {"total": 1, "data": [{"source_name": "s", "worker_name": "b"}]}

        task = {"name": "t", "task_mode": "all", "on_duplicate": "error", "target_config": {"path": "t", "password": "hunter2"}}
        task["source_config"] = {"source_conf": [{"source_name": "s"}]}
        created = api("POST tasks", {"task": task}, 201)
        assert created == {**task, "target_config": {"path": "t", "password": "******"}} == api("GET tasks/t")
        assert "give the password again" in api("PUT tasks/t", {"task": {**created, "on_duplicate": "ignore"}}, 400)["error_msg"]
        assert api("PUT tasks/t", {"task": {**task, "on_duplicate": "ignore"}})["on_duplicate"] == "ignore"
        assert [api(f"GET tasks?stage={it}")["total"] for it in ("Stopped", "Running")] == [1, 0]
        api("POST tasks/t/start")
        copied("t", "s")
        stage("Running")
        api("DELETE tasks/t", code=400)
        api("PUT sources/s", {"source": {**source, "path": "moved.log"}}, 400)
        wait_until("the end of the load", lambda: api("GET tasks/t?with_status=true")["status_list"][0]["unit"] == "Sync")
        api("POST sources/s/transfer", {"worker_name": "a"})
        wait_until("the transfer", lambda: api("GET tasks/t/status")["data"][0]["worker_name"] == "a")
        api("POST sources/s/relay/enable", {"worker_name_list": ["b"]})
        wait_until("the relay", lambda: api("GET sources/s/status")["data"][1]["relay_status"]["stage"] == "Running")
        workers = [(it["name"], it["bound_stage"], it["bound_source_name"]) for it in api("GET cluster/workers")["data"]]
        assert workers == [("a", "bound", "s"), ("b", "relay", "")]
        api("POST sources/s/relay/disable", {})
        assert api("GET sources?enable_relay=true")["total"] == 0
        api("POST sources/s/disable")
        stage("Stopped")
        assert "is disabled" in api("POST tasks/t/start", {}, 400)["error_msg"]
        assert api("PUT sources/s", {"source": {**source, "path": "moved.log"}})["path"] == "moved.log"
        api("POST sources/s/enable")
        api("DELETE sources/s", code=400)
        api("DELETE tasks/t", code=204)
        api("DELETE sources/s", code=204)
        assert api("GET sources") == api("GET tasks") == {"total": 0, "data": []}

        api("DELETE cluster/workers/b", code=400)
        other.process.terminate()
        other.process.wait()
        api("DELETE cluster/workers/b", code=204)
        assert api("GET cluster/masters")["data"] == [{"name": "1", "alive": True, "leader": True, "addr": cluster.address}]
        api("DELETE cluster/masters/1", code=400)
        assert api("GET cluster/info")["cluster_id"]

        assert_a_load_into_a_database_is_not_tied_to_its_worker(cluster)
