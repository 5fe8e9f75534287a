"""Checks the keys, defaults and examples of docs/reference/job-files.md against `job check`."""

import copy
import json
import pathlib
import re
import tomllib
from typing import Any, NamedTuple

import pytest
from members import run
from programs import DOCS, PROGRAM

Job = dict[str, Any]

PAGE = DOCS / "reference/job-files.md"
HEADER = "| Key | Type | Default | Example | Description |"
CHECK = (PROGRAM, "-o", "json", "job", "check", "--offline", "-")
# Not similar to any real key, so the error lists all valid keys instead of suggesting one.
UNKNOWN = "zzzzzz"

BATCH: Job = {"command": "true"}
SERVICE: Job = BATCH | {"type": "service", "ports": ["http", "admin"]}
# The job into which a key's value is inserted. The first matching pattern applies.
CONTEXTS: dict[str, Job] = {
    r"config": {"type": "counter"},
    r"entrypoint|pull|shared_memory|ports": {"image": "web", "ports": {"name": {}}},
    r"files": BATCH | {"files": [{"path": "a"}]},
    r"secrets\[]\.path": BATCH | {"secrets": [{"key": "a"}]},
    r"secrets\[]\.file": BATCH | {"secrets": [{"variable": "A"}]},
    r"secrets": SERVICE | {"secrets": [{"variable": "A", "key": "a"}]},
    r"publish": SERVICE | {"publish": [{"key": "a/{task}"}]},
    r"readiness": SERVICE | {"readiness": {}},
    r"abandon_volumes_after": SERVICE | {"volumes": ["data"]},
    r"update\.promote_after": SERVICE | {"update": {"canaries": 1}},
    r"health|update|disconnect|stop_delay": SERVICE | {"health": {}},
    r"schedule": BATCH | {"schedule": {"cron": "@hourly"}},
    r"steps\[]\.(entrypoint|pull|shared_memory)": {"steps": [{"name": "a", "image": "web", "command": ["true"]}]},
    r"steps": {"steps": [BATCH | {"name": "a"}, BATCH | {"name": "export"}]},
    r"": BATCH,
}


class Row(NamedTuple):
    key: str
    type: str
    default: str
    example: str
    description: str


def rows() -> list[Row]:
    tables = [block for block in PAGE.read_text().split("\n\n") if block.startswith(HEADER)]
    lines = [line.split("|")[1:-1] for table in tables for line in table.splitlines()[2:]]
    return [Row(key.strip(" `"), *map(str.strip, cells)) for key, *cells in lines]


def insert(job: Job, key: str, value: object) -> Job:
    """Returns a copy of the job with a value at a path such as `files[].path`."""
    table = job = copy.deepcopy(job)
    *parents, last = key.replace("NAME", "name").split(".")
    for parent in parents:
        table = table.setdefault(parent[:-2], [{}])[0] if parent.endswith("[]") else table.setdefault(parent, {})
    table[last] = value
    return job


def context(key: str) -> Job:
    return next(job for pattern, job in CONTEXTS.items() if re.match(pattern, key))


def job_with(key: str, cell: str) -> Job:
    return insert(context(key), key, tomllib.loads(f"value = {cell.split('`')[1]}")["value"])


def checked(jobs: list[Job]) -> list[dict[str, str]]:
    """Returns the settings of each job, with the defaults filled in."""
    text = json.dumps([{"id": f"job-{number}"} | job for number, job in enumerate(jobs)])
    printed = run(*CHECK, stdin=text).stdout
    return [json.loads(part)["fields"] for part in re.findall(r"(?ms)^\{.*?^\}", printed)]


def accepted_keys() -> set[str]:
    """Puts an unknown key under each known key, until the errors reveal no more keys."""
    keys: set[str] = set()
    probes: list[Job] = [{UNKNOWN: 1}]
    while probes:
        errors = json.loads(run(*CHECK, stdin=json.dumps(probes), check=False).stderr)["error"]["message"]
        found = {
            table.replace("[0]", "[]").replace(UNKNOWN, "NAME") + name
            for table, names in re.findall(rf"(\S*){UNKNOWN}: .*keys.* are:? (.*)", errors)
            for name in names.split(", ")
        }
        # The second level reaches tables under names that the user chooses, such as `ports.NAME`.
        probes = [insert({}, key, {UNKNOWN: {UNKNOWN: 1}}) for key in found - keys]
        keys |= found
    return keys


def test_every_accepted_key_has_one_complete_row() -> None:
    # The user chooses these names, so no error lists them.
    free = {"ports.NAME", "resources.NAME", "resources.cpu", "resources.memory"}

    assert sorted(row.key for row in rows()) == sorted(accepted_keys() | free)
    assert [row.key for row in rows() if not all(row)] == []


def test_the_example_of_every_key_is_valid(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.ini").write_text("debug = true")

    assert len(checked([job_with(row.key, row.example) for row in rows()])) == len(rows())


def test_a_documented_default_equals_omitting_the_key() -> None:
    literal = [row for row in rows() if row.default.startswith("`")]
    omitted = checked([context(row.key) for row in literal])
    defaults = checked([job_with(row.key, row.default) for row in literal])
    examples = checked([job_with(row.key, row.example) for row in literal])

    assert literal
    for row, without, default, example in zip(literal, omitted, defaults, examples, strict=True):
        assert default == without, row.key
        # Otherwise the output ignores this key, and the comparison above proves nothing.
        assert example != without, row.key


def test_the_complete_job_files_of_the_manual_are_valid() -> None:
    for page in PAGE, *(DOCS / f"guides/{name}.md" for name in ("availability", "containers", "placement")):
        examples = re.findall(r"```toml\n(id = .*?)```", page.read_text(), re.DOTALL)
        assert examples, page
        for example in examples:
            run(*CHECK, stdin=example)
