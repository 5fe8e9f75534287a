"""Installs the Debian package into a folder, and runs it as its units say: first with the settings that it brings, then with TLS and
logins as docs/operations/own-certificates.md sets them up.
"""

import os
import pathlib
import re
import string
import subprocess
import tempfile

import pytest
from members import wait_until
from programs import DOCS, TARGET

SOON = 40
HOST = os.uname().nodename
FILES = TARGET / "package/files"
DROP_IN = "etc/systemd/system/quorate-agent.service.d/task-users.conf"


def run(*words, **options):
    done = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False, **options)
    assert done.returncode == 0, f"{words} ended with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


def package():
    (file,) = FILES.glob("*.deb")
    return file


def install(file, root):
    """As `dpkg --install` on a new machine, whose root is a folder."""
    admin = root / "var/lib/dpkg"
    for folder in (root / "etc", admin / "updates", admin / "info", admin / "triggers"):
        folder.mkdir(parents=True, exist_ok=True)
    (admin / "status").touch()
    # The folder holds no system: what the package depends on is outside, and so is the shell of its scripts.
    run("dpkg", f"--root={root}", "--force-script-chrootless", "--force-depends", "--install", file)


def account(root, name):
    """The options with which a process runs as a user that the package has made."""
    user, group = re.search(rf"^{name}:[^:]*:(\d+):(\d+):", (root / "etc/passwd").read_text(), re.MULTILINE).groups()
    return {"user": int(user), "group": int(group), "extra_groups": []}


def lines_of(root, name):
    """The settings of a unit with its drop-ins."""
    files = [root / f"usr/lib/systemd/system/{name}.service", *root.glob(f"etc/systemd/system/{name}.service.d/*")]
    return dict(re.findall(r"^(\w+)=(.*)", "\n".join(file.read_text() for file in files), re.MULTILINE))


def unit(root, name):
    """Starts what a unit does, as its user, with all paths below the folder."""
    service = lines_of(root, name)
    variables = service.get("Environment", "").split()
    if file := service.get("EnvironmentFile"):
        text = (root / file.lstrip("/")).read_text().replace("=/", f"={root}/")
        variables += re.findall(r"^\w+=.*", text, re.MULTILINE)
    command = string.Template(service["ExecStart"]).substitute(dict(it.split("=", 1) for it in variables))
    words = [f"{root}{word}" if word.startswith("/") else word for word in command.split()]

    owner = account(root, service["User"])
    for folder in service["StateDirectory"].split():
        state = root / "var/lib" / folder
        state.mkdir(int(service["StateDirectoryMode"], 8), exist_ok=True)
        os.chown(state, owner["user"], owner["group"])
    log = (root / f"{name}.log").open("w")

    kept = "".join(f",+{it.removeprefix('CAP_').lower()}" for it in service.get("AmbientCapabilities", "").split())
    sets = [f"--{kind}=-all{kept}" for kind in ("inh-caps", "ambient-caps", "bounding-set")]
    user = ["setpriv", f"--reuid={owner['user']}", f"--regid={owner['group']}", "--clear-groups", "--no-new-privs"]
    return subprocess.Popen(["env", *variables, *user, *sets, *words], stdout=log, stderr=log, cwd=root)


def manual(pattern):
    """The commands of docs/operations/own-certificates.md that match."""
    lines = [line.split("#")[0] for line in (DOCS / "operations/own-certificates.md").read_text().splitlines() if re.match(pattern, line)]
    assert lines, pattern
    return lines


def turn_tls_on(root, certs):
    """Returns the flags of the user root."""
    run(root / "usr/bin/quorate", "certs", "create", certs)
    for line in manual("quorate certs issue "):
        run(root / "usr/bin/quorate", *line.split()[1:], cwd=certs.parent)
    for line in manual("install .*/etc/quorate/tls"):
        line = re.sub(r"(?<=--group )\S+", lambda name: str(account(root, name[0])["group"]), line)
        run(*line.replace("/etc/", f"{root}/etc/").split(), cwd=certs)
    for file in (root / "etc/quorate").glob("*.*"):
        file.write_text(re.sub(r"^# (?=\[tls\]|(ca|cert|key) = )", "", file.read_text(), flags=re.MULTILINE))
    # Without the drop-in, tasks run as the executor's user.
    run("test", "!", "-r", root / "etc/quorate/tls/master-key.pem", **account(root, "quorate-agent"))
    return [f"--cacert={certs}/ca.pem", f"--cert={certs}/root.pem", f"--key={certs}/root-key.pem"]


def outlives_an_upgrade(root, quorate, executor, job):
    run(*quorate, "job", "submit", "--id", job, "--", "sh", "-c", "echo $$ $(id -u); exec sleep 600")
    wait_until("the task runs", lambda: " online " in run(*quorate, "job", "show", job))
    task, user = wait_until("its output", lambda: run(*quorate, "job", "logs", job)).split()
    assert (int(user) != account(root, "quorate-agent")["user"]) == (root / DROP_IN).exists()

    install(package(), root)
    program = pathlib.Path(f"/proc/{executor.pid}/exe")
    assert not program.samefile(root / "usr/bin/quorate")
    command = lines_of(root, "quorate-agent")["ExecReload"].replace("$MAINPID", str(executor.pid))
    run("sh", "-c", command, **account(root, "quorate-agent"))
    wait_until("the restart", lambda: "taken over" in (root / "quorate-agent.log").read_text())
    assert program.samefile(root / "usr/bin/quorate") and os.path.exists(f"/proc/{task}")

    run(*quorate, "job", "cancel", job)
    wait_until("the task ends", lambda: not os.path.exists(f"/proc/{task}"))


def runs_a_job(root, job, flags=(), first=()):
    """`first`: commands that come before the executor starts."""
    quorate = [root / "usr/bin/quorate", f"--timeout={SOON}s", *flags]
    processes = [unit(root, "quorate-server")]
    try:
        for line in first:
            run(*quorate, *line.split()[1:], input="the password of root\n")
        processes.append(unit(root, "quorate-worker"))
        wait_until("the worker registers", lambda: re.search(rf"{HOST} +free", run(*quorate, "worker", "list")))
        processes.append(unit(root, "quorate-agent"))
        outlives_an_upgrade(root, quorate, processes[-1], f"long-{job}")
        run(*quorate, "job", "submit", "--id", job, "--watch", "--", "echo", "hello")
        said = run(*quorate, "job", "logs", job)
        assert said == "hello\n", said
        for process in reversed(processes):
            process.terminate()
            assert process.wait(SOON) == 0
    except BaseException:
        print(*(log.read_text() for log in root.glob("*.log")))
        raise
    finally:
        for process in processes:
            process.kill()


def test_the_package_runs_as_its_units_say():
    with tempfile.TemporaryDirectory() as place:
        place = pathlib.Path(place)
        place.chmod(0o755)
        root = place / "root"
        file = package()
        about = run("dpkg-deb", "--field", file)
        for line in ("Package: quorate", "Maintainer: Quorate maintainers", "Depends: ca-certificates, libc6"):
            assert line in about, about
        install(file, root)
        users = {line.split(":")[0] for line in (root / "etc/passwd").read_text().splitlines()}
        assert {"quorate", "quorate-agent", "quorate-worker"} <= users, users

        # An upgrade keeps what somebody wrote into the settings.
        settings = root / "etc/quorate/server.toml"
        changed = settings.read_text() + "# mine\n"
        settings.write_text(changed)
        install(file, root)
        assert settings.read_text() == changed, settings.read_text()

        # The folder stands for the machine.
        for settings in (root / "etc/quorate").glob("*.toml"):
            settings.write_text(settings.read_text().replace('= "/', f'= "{root}/'))
        # An upgrade replaces settings that were never changed, so these and the units must work without certificates.
        runs_a_job(root, "plain")

        flags = turn_tls_on(root, place / "certs")
        # An upgrade leaves the certificates alone.
        install(file, root)
        runs_a_job(root, "secure", flags, manual("quorate (user|role|auth) "))

        # A new installation has task users. An upgrade does not bring them to one that has none.
        (root / DROP_IN).unlink()
        runs_a_job(root, "shared", flags)
        assert not (root / DROP_IN).exists()


def test_the_package_has_manual_pages_and_completions(tmp_path):
    run("dpkg-deb", "--extract", package(), tmp_path)
    share = tmp_path / "usr/share"
    for name in ("install", "security", "operations", "backups", "recovery", "guarantees", "settings"):
        assert (share / f"doc/quorate/{name}.md").exists(), name

    page = run("man", "--manpath", share / "man", "quorate-job-submit")
    assert "--tasks" in page and "quorate job submit" in page, page

    completes = f"source {share}/bash-completion/completions/quorate; COMP_WORDS=(quorate job su); COMP_CWORD=2"
    assert run("bash", "-c", completes + '; _quorate quorate su job; echo "${COMPREPLY[@]}"') == "submit\n"
    assert (share / "zsh/vendor-completions/_quorate").read_text().startswith("#compdef quorate")
    assert "complete -c quorate" in (share / "fish/vendor_completions.d/quorate.fish").read_text()


@pytest.mark.parametrize("demo", ["jobs", "segments", "sources"])
def test_the_program_of_the_package_runs_its_demos_outside_the_checkout(demo, tmp_path):
    run("dpkg-deb", "--extract", package(), tmp_path)

    assert run(tmp_path / "usr/bin/quorate", "demo", demo, cwd=tmp_path)


def test_the_archive_has_the_program_and_its_examples_and_both_files_have_checksums(tmp_path):
    (archive,) = FILES.glob("*.tar.gz")
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=FILES)
    assert set(checked.splitlines()) == {f"{archive.name}: OK", f"{package().name}: OK"}

    run("tar", "--extract", "--file", archive, cwd=tmp_path)
    folder = tmp_path / archive.name.removesuffix(".tar.gz")
    assert "stays whole" in run(folder / "quorate", "simulate", "jobs", "--fleet=fleet.toml", cwd=folder / "docs/examples/shop")
    assert (folder / "share/man1/quorate-simulate.1").exists()
