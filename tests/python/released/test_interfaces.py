"""What programs and scripts were written against: the .proto files and the command line of the last release."""

import pathlib
import re
import shutil
import signal

import pytest
from fleet import reload, started
from members import run
from programs import PROGRAM, RELEASED, RELEASED_SOURCES, ROOT, TOOLS

pytestmark = pytest.mark.stage("interfaces")

# The feature level of the last release.
RELEASED_LEVEL = 10


def help_of(program, command):
    return run(program, *command, "--help").stdout


def subcommands(text):
    """Entries below a heading have two spaces before and behind their name. Examples and exit codes have not."""
    return set(re.findall(r"(?m)^  ([a-z][a-z-]*)  +[A-Z]", text)) - {"help"}


def offered(text):
    """The flags, variables and choices of values that a help text names."""
    flags = {flag for line in re.findall(r"(?m)^ +((?:-\w, )?--?[\w-]+)", text) for flag in line.split(", ")}
    variables = set(re.findall(r"\[env:\s+(\w+)", text))
    listed = re.findall(r"\[possible\s+values:\s+([^]]+)\]", text)
    choices = {*re.split(r",\s+", ", ".join(listed)), *re.findall(r"(?m)^ +- ([\w-]+)(?::|$)", text)}
    return flags | variables | choices - {""}


# Prose in the help of 0.4.0 that looks like a flag, because it begins a line or runs into the flag before it.
PROSE = {
    ("etcd",): {"--peer-skip-client-san-verificationa"},
    ("member", "set-priority"): {"-100"},
    ("snapshot",): {"--node"},
    ("snapshot", "save"): {"--node"},
    ("snapshot", "status"): {"--node"},
}


def required(text):
    """How many arguments the first line of the usage cannot do without."""
    usage = re.search(r"Usage: (.*)", text)[1]
    return re.sub(r"\[.*?\]", "", usage).count("<")


def commands(program, command=()):
    text = help_of(program, command)
    yield command, text
    for name in sorted(subcommands(text)):
        yield from commands(program, (*command, name))


def test_each_released_command_takes_all_that_it_took():
    released = dict(commands(RELEASED))
    # Otherwise the texts are read wrongly.
    assert len(released) > 150
    assert {"--tasks", "-o", "QUORATE_TIMEOUT", "service"} <= offered(released["job", "submit"])

    for command, before in released.items():
        now = help_of(PROGRAM, command)
        assert offered(before) - offered(now) - PROSE.get(command, set()) == set(), command
        assert required(now) <= required(before), command


def test_the_proto_files_only_grow():
    buf = TOOLS / "buf/bin/buf"
    # FILE is the strictest set of rules: generated code compiles as before, and wire and JSON stay the same.
    rules = '{"version": "v2", "breaking": {"use": ["FILE"]}}'
    against = ("--against", RELEASED_SOURCES / "proto/proto", "--against-config", rules)
    run(buf, "breaking", ROOT / "proto/proto", "--config", rules, *against)


def test_the_released_program_and_this_one_work_together():
    run(ROOT / "tests/released/together", RELEASED, PROGRAM, RELEASED_LEVEL, seconds=600)


@pytest.mark.parametrize(
    "options",
    [
        {"volumes": ["data"]},
        {"volumes": ["data"], "disconnect": {"replace_after": "1h"}},
        {"readiness": {"command": "true"}},
        {"update": {"canaries": 1}},
    ],
)
def test_the_released_command_line_cannot_remove_options_that_it_does_not_know(options):
    with started() as fleet:
        service = {"type": "service", "command": "true", "tasks": 2}
        fleet.apply("", id="new", **service, **options)
        fleet.apply("", id="old", **service, disconnect={"replace_after": "1h"})
        before = fleet("job export new")

        def scale(job):
            return run(RELEASED, "--endpoints", fleet.endpoints, "job", "scale", job, 3, check=False)

        assert "use version 0.5.0 or later" in scale("new").stderr
        assert fleet("job export new") == before
        assert scale("old").returncode == 0
        assert "tasks = 3" in fleet("job export old")


def test_an_executor_reloads_into_a_newer_program_but_not_into_an_older_one():
    def install(program):
        shutil.copy(program, "installed.new")
        pathlib.Path("installed.new").replace("installed")

    with started() as fleet:
        install(RELEASED)
        executor = fleet.spawn(fleet.place / "installed", "--endpoints", fleet.endpoints, "agent", "--data-dir", "a")
        executor.says("registered")

        install(PROGRAM)
        reload(executor)

        install(RELEASED)
        executor.process.send_signal(signal.SIGURG)
        executor.says("it is an older version")
