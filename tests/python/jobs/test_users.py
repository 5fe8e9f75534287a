"""Tasks that run as users of their own, under an executor that is root or has only the capabilities of its unit."""

import os
import re
import shutil

import pytest
from fleet import has, started
from members import run, wait_until
from programs import DOCS, PROGRAM

pytestmark = pytest.mark.stage("task-users")

DROP_IN = (DOCS / "deploy/task-users.conf").read_text()
RANGE = re.findall(r"QUORATE_TASK_USERS=(\S+)", DROP_IN)[0]
EXECUTOR = 70_001


def as_the_unit():
    """The words that run a command as an ordinary user with the capabilities of the drop-in."""
    names = re.findall(r"^AmbientCapabilities=(.*)", DROP_IN, re.MULTILINE)[0].split()
    listed = ",".join(["-all", *(f"+{name.removeprefix('CAP_').lower()}" for name in names)])
    sets = [f"--{kind}={listed}" for kind in ("inh-caps", "ambient-caps", "bounding-set")]
    return ["setpriv", f"--reuid={EXECUTOR}", f"--regid={EXECUTOR}", "--groups=70002", "--no-new-privs", *sets]


@pytest.fixture(params=["root", "unit"])
def fleet(request):
    with started() as fleet:
        fleet.place.chmod(0o755)
        program = shutil.copy(PROGRAM, fleet.place)
        for folder in ("data", "secrets", "secrets/payroll"):
            (fleet.place / folder).mkdir(0o700)
            os.chown(folder, EXECUTOR, EXECUTOR)
        (fleet.place / "secrets/payroll/password").write_text("not for others")

        words = [*(as_the_unit() if request.param == "unit" else []), program, *fleet.words[1:], "agent"]
        users = ["--task-users", RANGE, "--project-users", "payroll=70100:70101", "--secrets-dir", "secrets"]
        fleet.executor = fleet.start(*words, "--data-dir", "data", "--slots", 8, *users)
        fleet.executor.says("registered")
        fleet("project set payroll")
        yield fleet


def test_a_task_reaches_only_what_is_its_own(fleet):
    secrets = [{"path": "open/password", "file": "payroll/password"}, {"variable": "WORD", "file": "payroll/password"}]
    command = "id; echo $$ $PWD; chmod 755 open; chmod 644 open/password; cat open/password; exec sleep 600"
    fleet.apply("", id="victim", project="payroll", secrets=secrets, command=command)
    said = fleet.until("job logs victim", "not for others")
    has(said, "uid=70100 gid=70101 groups=70101\n")
    process, directory = said.splitlines()[1].split()

    places = [
        f"{directory}/open/password",
        f"/proc/{process}/environ",
        "/proc/$PPID/environ",
        f"{fleet.place}/secrets/payroll/password",
    ]
    tries = [
        *(f"cat {place}" for place in places),
        f"ls {fleet.place}/data/attempt-output",
        f"kill {process}",
        "kill -9 $PPID",
    ]
    script = "".join(f"{it} 2>/dev/null && echo REACHED {it};" for it in tries)
    own = "grep Cap /proc/self/status; echo mine >$HOME/file; cat file >/dev/stderr; id -u"
    run(*fleet.words, "job", "submit", "--id", "other", "--watch", "--", "sh", "-c", script + own)

    said = fleet("job logs other")
    has(said, "mine", *(f"Cap{kind}:\t0000000000000000" for kind in ("Inh", "Prm", "Eff", "Amb")))
    assert "REACHED" not in said and int(said.split()[-1]) >= int(RANGE.split("-")[0]), said

    once = {"code": 1, "command": "cat password", "retry": {"max_failures": 1}}
    has(fleet.apply(id="inside", directory=f"{directory}/open", **once), "Permission denied")
    has(fleet.apply(id="asks", secrets=secrets, **once), "only for the project payroll")
    has(fleet("executor list"), "yes")

    fleet("job cancel victim --watch")
    wait_until("its directory is removed", lambda: not os.path.exists(directory) and not os.listdir("data/trash"))
    assert not os.path.exists(f"/proc/{process}")


def test_the_variables_of_a_job_do_not_act_on_its_guard(fleet):
    environment = {"LD_SHOW_AUXV": "1", "QUORATE_GUARD_ACCOUNT": "0:0"}
    fleet.apply(id="shows", command=["true"], environment=environment)

    (user,) = re.findall(r"AT_EUID: +(\d+)", fleet("job logs shows"))
    assert int(user) >= int(RANGE.split("-")[0])


def test_settings_that_would_not_keep_tasks_apart_are_refused(tmp_path):
    for prefix, flags, said in [
        (
            ["setpriv", "--bounding-set=-setuid"],
            ["--task-users", RANGE],
            "must be root, or have the capabilities CAP_SETUID",
        ),
        ([], ["--task-users", "0-5000"], "belongs to a user or a group"),
        ([], ["--task-users", "100000"], "a range of at least 1000 ids"),
        ([], ["--task-users", RANGE, "--project-users", "web=root"], "is root's or the executor's own"),
        ([], ["--task-users", RANGE, "--secrets-dir", "/usr"], "every user can read /usr"),
        ([], ["--project-users", "web=nobody"], "project_users is set, and task_users is not"),
    ]:
        done = run(*prefix, PROGRAM, "agent", "--check", "--data-dir", tmp_path, *flags, check=False)
        assert done.returncode == 2 and said in done.stderr, done


def test_a_volume_and_its_user_stay_with_one_task(fleet):
    once = {"retry": {"max_failures": 1}}
    db = {"id": "db", "volumes": ["data"], "command": "cd $VOLUME_DATA; id -u | tee -a users; cat users; pwd", **once}
    fleet.apply(**db)
    user, _, volume = fleet("job logs db").split()
    fleet("job delete db")

    # The executor forgets who has which id, except from the owners of the volumes.
    fleet.executor.process.terminate()
    fleet.executor.process.wait()
    fleet.start(*fleet.executor.process.args).says("registered")

    tries = f"ls {volume} || cat {volume}/users || mv $VOLUME_DATA $VOLUME_DATA.old"
    fleet.apply(id="other", volumes=["data"], command=f"id -u; ! ({tries})", **once)
    assert fleet("job logs other").split()[0] != user
    fleet.apply(**db)
    assert fleet("job logs db").split() == [user, user, user, volume]

    fleet("job delete db")
    fleet.apply(**db, project="payroll")
    assert fleet("job logs db").split() == ["70100", user, user, "70100", volume]
    fleet("volume delete db/0/data")
    assert not os.path.exists(volume)


def test_a_task_of_another_user_survives_its_executor(fleet):
    command = f"id -u; until [ -e {fleet.place}/go ]; do sleep 0.05; done; echo mine >file; cat file >/dev/stderr"
    fleet.apply("", id="free", command=command, disconnect={"replace_after": "1h"}, retry={"max_failures": 1})
    fleet.until("job show free", " online ")
    said = fleet.until("job logs free", "\n")

    fleet.executor.kill()
    fleet.start(*fleet.executor.process.args).says("registered")
    (fleet.place / "go").touch()
    fleet("job watch free")
    assert fleet("job logs free") == f"{said}mine\n"
