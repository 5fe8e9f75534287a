"""What programs and scripts were written against: the .proto files and the command line of the last release."""

import re

import pytest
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
