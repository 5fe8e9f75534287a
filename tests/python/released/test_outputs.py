"""The everyday commands exit and print as they did in each release, apart from new JSON fields."""

import itertools
import json
import re

import pytest
from everyday import FORMATS, results
from packing import OUTPUTS, unpack

# What differs from run to run, or from version to version. Only the form of these values is compared.
VARYING_FIELDS = re.compile(
    r".*/(\w*wall_ms|\w*index|\w*level|created|epoch|position|collection|used/cpu|used/memory_bytes)"
    r"|(collection|partition|tenant) .*/id|tso get/(first|counter|unix_ms)|snapshot .*/(bytes|sessions|leases)"
)
VARYING_COLUMNS = re.compile(
    r".*/(AGE|APPLIED|COMMIT|CPU|EPOCH|NEXT|SINCE|LEVEL|PROGRAM KNOWS|DATA NEEDS)|(partition|tenant) .*/ID"
)
VARYING_TEXTS = {
    "time": r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z",
    "counter": r"(?<=<time> \+)\d+",
    "day": r"\w{3} \d{4}(?=-02-29)",
    "port": r"(?<=127\.0\.0\.1:)\d{5}",
    "version": r"(?<![\d.])\d+\.\d+\.\d+(?![\d.])",
    "timestamp": r"\b\d{18}\b",
    "hash": r"\b[0-9a-f]{32}\b",
    "id": r"\b[0-9a-f]{12,16}\b",
    "number": r"(?<=level )\d+|(?<=index )\d+|(?<=photos \()\d+|\d+(?= bytes,| sessions,| leases,)",
    "duration": r"(?<=waits for )(\d+[a-z]+)+",
    "usage": r"(?<=machine uses )[\d.]+ cpu, \w+|\w+(?= of 64MiB)",
    "cause": r"(?<=can be reached at 127\.0\.0\.1:<port>: ).*",
}
# A corrected result is no break: 0.4.0 did not report the job that no executor can run.
CORRECTED = {"doctor": "--ignore job-unplaceable"}
QUANTITY = re.compile(r"([\d.]+[a-z]*)+")
# One space may be inside a cell.
GAP = re.compile(r"(?<=\S)  +")


def steady_text(text):
    for name, pattern in VARYING_TEXTS.items():
        text = re.sub(pattern, f"<{name}>", text)
    return text


def steady_lines(command, stdout):
    header = []
    for line in stdout.split("\n"):
        cells = GAP.split(steady_text(line))
        if re.fullmatch(r"[A-Z/ ]+", line):
            header = cells

        for at, column in enumerate(header[: len(cells)]):
            if VARYING_COLUMNS.fullmatch(f"{command}/{column}") and QUANTITY.fullmatch(cells[at]):
                cells[at] = "<quantity>"
        yield "  ".join(cells)


def documents(stdout):
    """Each JSON document, and whether it has one line, as a script that reads line by line needs it."""
    while stdout := stdout.lstrip():
        value, end = json.JSONDecoder().raw_decode(stdout)
        yield value, "\n" not in stdout[:end]
        stdout = stdout[end:]


def steady_value(place, value):
    if isinstance(value, int | float) and VARYING_FIELDS.fullmatch(place):
        return 0
    return steady_text(value) if isinstance(value, str) else value


def changed_values(place, old, new):
    if type(old) is not type(new):
        yield f"{place} was {old!r}, and is {new!r}"
    elif isinstance(old, dict):
        yield from (f"{place}/{name} is gone" for name in old.keys() - new.keys())
        for name in old.keys() & new.keys():
            yield from changed_values(f"{place}/{name}", old[name], new[name])
    elif isinstance(old, list | tuple) and len(old) == len(new):
        for pair in zip(old, new, strict=True):
            yield from changed_values(place, *pair)
    elif steady_value(place, old) != steady_value(place, new):
        yield f"{place} was {old!r}, and is {new!r}"


def changes(command, old, new):
    if old.startswith("{") and new.startswith("{"):
        return list(changed_values(command, list(documents(old)), list(documents(new))))

    lines = itertools.zip_longest(steady_lines(command, old), steady_lines(command, new))
    return [f"{command}: {before!r} is now {after!r}" for before, after in lines if before != after]


@pytest.mark.parametrize("output", FORMATS)
def test_the_everyday_commands_print_what_they_did(output, tmp_path):
    today = results(output, CORRECTED)

    for name in OUTPUTS:
        unpack(name, tmp_path)
        released = json.loads((tmp_path / f"{output}.json").read_text())

        found = []
        for old, new in zip(released, today[: len(released)], strict=True):
            assert (old["command"], old["code"]) == (new["command"], new["code"])
            found += changes(old["command"], old["stdout"], new["stdout"])
        assert not found, f"scripts rely on {name}:\n" + "\n".join(found)


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("ID  AGE\n1   5s\n", "ID    AGE\n1     1m2s\n", True),
        ("ID  NAME\n1   a\n", "ID  NAME\n1   a\n2   lost\n", False),
        ("ID  NAME\n1   a\n", "ID  NAME  AGE\n1   a     5s\n", False),
        ("value", "value\n", False),
        ('[{"port":"80"}]', '[{"port":80}]', False),
        ('{"a": [{"epoch": 1}]}', '{"a": [{"epoch": 2, "new": 1}]}', True),
        ('{"epoch": 1}', '{"epoch": "1"}', False),
        ('{"a": null}', "{}", False),
        ('{"a": [1]}', '{"a": [1, 2]}', False),
        ('{"a": 1}', '{"a": 2}', False),
        ('{"a": 1}', '{\n"a": 1\n}', False),
    ],
)
def test_the_comparison_notices_what_would_break_a_script(old, new, is_same):
    assert (not changes("job list", old, new)) == is_same
