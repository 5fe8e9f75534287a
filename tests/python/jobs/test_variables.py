"""Variables and references to ports, as real processes receive them."""

import json
import sys

import pytest
from fleet import has, started
from members import run
from programs import PROGRAM
from test_keys import here

ECHO = "import json, os, sys; print(json.dumps([sys.argv[1:], os.environ['V'], os.environ.get('PORT')]))"
TEMPLATE = {
    "id": "${var.name}",
    "variables": {"name": "a", "value": {"required": True}},
    "ports": ["http"],
    "command": [sys.executable, "-c", ECHO, "${var.value}", "--port=${port}", "$${port}"],
    "environment": {"V": "${var.value}:${port.http}"},
}
VALUES = ["", "two words", '", "--evil', "a\ntasks = 9", "${port}", "$${port}", "$", "${var.name}", "$(id)", "ünï 😀"]


@pytest.fixture
def fleet():
    with started() as fleet:
        fleet.agent("one", "--cgroup", "off")
        yield fleet


def test_a_value_stays_a_value_also_through_an_export(fleet):
    here("job.json").write_text(json.dumps(TEMPLATE))

    for number, value in enumerate(VALUES):
        run(*fleet.words, "job", "apply", "job.json", "--watch", "--var", f"name=j{number}", "--var", f"value={value}")
        arguments, variable, port = json.loads(fleet(f"job logs j{number}"))
        assert (arguments, variable) == ([value, f"--port={port}", "${port}"], f"{value}:{port}")
        has(fleet("job plan -", fleet(f"job export j{number}")), "unchanged")


def test_a_file_without_variables_means_what_it_meant(fleet):
    job = {"id": "a", "ports": ["http"], "command": ["echo", "${PORT}", "${port}", "$${var.x}"]}
    checked = run(PROGRAM, "job", "check", "--offline", "-", stdin=json.dumps(job))
    has(checked.stderr, "warning: ", "line 1: command[1]: ${PORT} stays literal", "write ${port}")

    fleet.apply(**job)
    assert fleet("job logs a") == "${PORT} ${port} $${var.x}\n"


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("v.toml", '\ufeff# Values\r\nvalue = "1.10"\r\n'.encode()),
        ("v.yaml", b"---\nvalue: 1.10"),
        ("v.json", b'{"value": "1.10"}'),
        ("v.toml", 'value = "1.10"'.encode("utf-16")),
    ],
)
def test_files_of_values_as_people_save_them(tmp_path, name, content):
    (tmp_path / name).write_bytes(content)
    (tmp_path / "job.json").write_text(json.dumps(TEMPLATE))

    checked = run(PROGRAM, "-o", "json", "job", "check", "--offline", tmp_path, "--var-file", tmp_path / name)
    has(checked.stdout, "1.10:${port.http}")


@pytest.mark.parametrize(
    ("name", "content"), [("v.yaml", "value:"), ("v.yaml", "value: ~"), ("v.json", '{"value": null}')]
)
def test_a_null_is_no_value(tmp_path, name, content):
    (tmp_path / name).write_text(content)
    (tmp_path / "job.json").write_text(json.dumps(TEMPLATE))

    checked = run(PROGRAM, "job", "check", "--offline", tmp_path, "--var-file", tmp_path / name, check=False)
    assert checked.returncode == 2
    has(checked.stderr, f"{name}, line 1: value: it has no value")
