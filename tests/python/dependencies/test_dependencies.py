"""Holds the dependencies against deny.toml, and writes the bill of materials to target/quorate.cdx.json."""

import materials
from members import run
from programs import PROGRAM, ROOT, TARGET, TOOLS


def test_the_dependencies_are_allowed():
    deny = TOOLS / "supply-chain/bin/cargo-deny"
    run(deny, "--manifest-path", ROOT / "Cargo.toml", "--frozen", "check", "bans", "licenses", "sources", seconds=300)


def test_the_bill_of_materials_has_each_crate_of_the_program(monkeypatch):
    monkeypatch.chdir(ROOT)
    materials.check(TOOLS, [PROGRAM], TARGET / "quorate.cdx.json")
