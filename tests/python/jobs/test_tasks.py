"""What a task gets from its executor, and what becomes of its output."""

import pathlib

from fleet import has, started
from members import SOON


def test_a_task_has_a_clean_environment_its_files_and_its_secrets() -> None:
    with started() as fleet:
        pathlib.Path("vault").mkdir()
        pathlib.Path("vault/token").write_text("from-file\n")
        agent = fleet.agent("one", "--secrets-dir", "vault", "--cgroup", "off", environment=("OF_THE_AGENT=1",))
        fleet("kv put password from-key")
        script = '#!/bin/sh\necho "${OF_THE_AGENT-unset} $OWN [$TOKEN] $(cat keys/a) $(stat -c %a keys/a)"'
        secrets = [{"variable": "TOKEN", "file": "token"}, {"path": "keys/a", "key": "password"}]
        files = [{"path": "run", "content": script, "executable": True}]
        for name, first in (("clean", "unset"), ("heir", "1")):
            fleet.apply(id=name, command=["./run"], files=files, secrets=secrets, environment={"OWN": "own"}, inherit_environment=name == "heir")
            assert fleet(f"job logs {name}") == f"{first} own [from-file] from-key 600\n"
        assert "from-" not in fleet("kv get /_frame/jobs/clean") + fleet("job events clean") + agent.output()
        lost = fleet.apply(code=1, id="lost", command="true", secrets=[{"variable": "A", "key": "none"}], retry={"max_failures": 1})
        has(lost, "secret A: there is no key none")
        has(fleet("executor show 1"), "counted, but not enforced: its setting cgroup is off")


def test_output_is_followed_over_attempts_and_outlives_its_executor() -> None:
    with started() as fleet:
        here, agent = pathlib.Path.cwd(), fleet.agent("one")
        command = f"seq 3; until [ -e {here}/go ]; do sleep 0.05; done; mkdir {here}/tried-$QUORATE_TASK 2>&- && exit 1; printf done"
        fleet.apply("", id="a", tasks=2, command=command, retry={"backoff": "10ms"})
        fleet.until("job logs a --all --tail 1", "[0] 3\n[1] 3\n")
        follower = fleet.start(*fleet.words, "job", "logs", "a", "--all", "-f", "-n", 2)
        follower.says("[1] 3")
        (here / "go").touch()
        assert follower.process.wait(SOON) == 0
        assert [it[4:] for it in follower.output().splitlines() if it.startswith("[1]")] == ["2", "3", "1", "2", "3", "done"]
        agent.kill()
        has(fleet("job logs a --all", code=1), "executor 1", "2 attempts is missing")
        fleet.agent("one")
        assert fleet("job logs a --task 1") == "1\n2\n3\ndone"
        assert [it.split()[1] for it in fleet("job logs a --attempts -n 1").splitlines()] == ["3", "done"]


def test_a_task_that_fails_its_check_starts_again_and_others_wait_for_it() -> None:
    with started() as fleet:
        fleet.agent("one")
        well = pathlib.Path("well").absolute()
        fleet.apply("", id="db", type="service", command="exec sleep 600", health={"command": f"cat {well}", "interval": "50ms"})
        fleet.apply("", id="load", command="true", after="db")
        has(fleet("job why load"), "it comes after db")
        well.touch()
        fleet("job watch load")
        well.unlink()
        has(fleet.until("job events db", "3 health checks failed in a row"), "No such file")
        has(fleet.apply(code=1, id="db", type="service", command="true", placement={"required": "a = b"}), "nothing is applied")


def test_a_schedule_runs_by_the_clock_and_keeps_its_last_runs() -> None:
    with started() as fleet:
        fleet.agent("one")
        fleet.apply(id="tick", command=f"echo >>{pathlib.Path.cwd()}/runs; wc -l <{pathlib.Path.cwd()}/runs", schedule={"cron": "* * * * * *", "history": 2})
        fleet.start(*fleet.words, "job", "logs", "tick", "-f").says("/0] 4\n")
        assert [it["state"] for it in fleet.json("job show tick")["children"]].count("finished") == 2


def test_placement_is_explained_and_a_quota_holds_tasks_back() -> None:
    with started() as fleet:
        fleet.agent("one", "--labels", "zone=a")
        fleet.agent("two", "--labels", "zone=b")
        fleet("project set shop --quota slots=1")
        fleet.apply("", id="a", type="service", tasks=2, command="exec sleep 600", project="shop", placement={"required": "zone != a"})
        has(fleet.until("job why a", "zone != a is required"), "on executor 2", "has a quota of 1 slots")
        has(fleet("project list"), "shop", "slots=1")
        has(fleet("project delete shop", code=1), "has the job a")
