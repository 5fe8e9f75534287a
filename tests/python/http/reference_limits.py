"""Generates docs/reference/limits.md from the constants in the `limits` modules, and from their doc comments.

limits.toml names every constant, either in a table of the page or as internal. The page shows the first paragraph of
a comment, so further paragraphs can hold notes for contributors.
"""

import ast
import dataclasses
import pathlib
import re
import tomllib
from collections import Counter

from pages import page, paragraph, table
from programs import ROOT

INDEX = pathlib.Path(__file__).with_name("limits.toml")
CONSTANT = re.compile(r"(?m)((?:^///.*\n)*)(?:^#\[.*\n)*^(?:pub(?:\(\w+\))? )?const (\w+):\s+([^=]+?)\s+=\s+([^;]+);")
# The names of the parts of a tuple, as in "TTL of a lease: (minimum, maximum)."
PARTS = re.compile(r": \(((?:minimum|maximum|default)(?:, \w+)+)\)")
UNIT = re.compile(r", in (bytes|milliseconds|seconds|percent)\b")
# Milliseconds, by the names in `Duration::from_*`.
DURATIONS = {"millis": 1, "secs": 1_000, "mins": 60_000, "hours": 3_600_000}
SIZES = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")]
TIMES = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second"), (1, "millisecond")]

INTRODUCTION = """
# Limits

This page lists the limits that clients and operators can reach. A limit is built into the binary, unless its
description says otherwise. Where a row has a default and a maximum, you can choose the value in a request, job file or
flag.

Some error messages name a limit by its constant, which is in the last column. For the limits that you can set, see
[Settings](settings.md) and [per-user rate limits](../operations/security.md#limits).
"""


@dataclasses.dataclass
class Constant:
    comment: str
    kind: str
    expression: str


def read(sources: dict[str, list[str]]) -> dict[str, Constant]:
    """The constants by names such as `net.BACKUPS`. Those of the crate `base` have no prefix."""
    constants = {}
    for crate, patterns in sources.items():
        for path in (path for pattern in patterns for path in ROOT.glob(pattern)):
            for comment, name, kind, expression in CONSTANT.findall(path.read_text()):
                first_paragraph = " ".join(comment.split("///\n")[0].replace("///", "").split())
                constants[f"{crate}.{name}".removeprefix("base.")] = Constant(first_paragraph, kind, expression)
    return constants


def evaluate(name: str, constants: dict[str, Constant]) -> list[int]:
    """One number, the parts of a tuple, or both ends of a range. Durations are in milliseconds."""

    def value(node: ast.expr) -> int:
        match node:
            case ast.Constant(int(number)):
                return number
            case ast.UnaryOp(ast.USub(), operand):
                return -value(operand)
            case ast.BinOp(left, ast.Add(), right):
                return value(left) + value(right)
            case ast.BinOp(left, ast.Sub(), right):
                return value(left) - value(right)
            case ast.BinOp(left, ast.Mult(), right):
                return value(left) * value(right)
            case ast.BinOp(left, ast.LShift(), right):
                return value(left) << value(right)
            case ast.Call(ast.Name(unit), [amount]):
                return value(amount) * DURATIONS[unit]
            case ast.Name(other):
                sibling = f"{name.partition('.')[0]}.{other}"
                return evaluate(sibling if sibling in constants else other, constants)[0]
        raise ValueError(f"cannot evaluate {name}: {ast.unparse(node)}")

    text = constants[name].expression.replace("Duration::from_", "").replace("..=", ",").replace("..", ", -1 +")
    tree = ast.parse(f"({text})", mode="eval").body
    return [value(part) for part in (tree.elts if isinstance(tree, ast.Tuple) else [tree])]


def readable(number: int, unit: str | None) -> str:
    """Uses the largest unit that shows the number exactly. Sizes may also be halves, such as 1.5 MiB."""
    if unit == "bytes":
        size, name = next(it for it in SIZES if number >= it[0] and 2 * number % it[0] == 0)
        return f"{number / size:,g} {name}"
    if unit == "seconds":
        return f"{number:,} seconds"
    if unit == "milliseconds":
        length, name = next(it for it in TIMES if number % it[0] == 0)
        return f"{number // length:,} {name}{'' if number == length else 's'}"
    return f"{number:,}{'%' if unit == 'percent' else ''}"


def row(name: str, constants: dict[str, Constant]) -> list[str]:
    comment, kind = constants[name].comment, constants[name].kind
    assert comment and "[`" not in comment, f"{name} needs a comment whose first paragraph has no link to code"

    stated = UNIT.search(comment)
    unit = stated[1] if stated else "milliseconds" if "Duration" in kind else "bytes" if "_BYTES" in name else None
    assert unit or not name.endswith("_MS"), f"the comment of {name} must state its unit"
    values = [readable(number, unit) for number in evaluate(name, constants)]

    if "Range" in kind:
        shown = " to ".join(values)
    elif parts := PARTS.search(comment):
        shown = ", ".join(f"{part} {it}" for part, it in zip(parts[1].split(", "), values, strict=True))
    else:
        assert len(values) == 1, f"the comment of {name} must name its parts, as in `: (maximum, default)`"
        shown = values[0]

    return [PARTS.sub("", UNIT.sub("", comment)), shown, f"`{name.rpartition('.')[2]}`"]


def generate() -> str:
    index = tomllib.loads(INDEX.read_text())
    constants = read(index["sources"])

    lists = [index["internal"], *(area["limits"] for area in index["areas"])]
    named = Counter(" ".join(lists).split())
    wrong = sorted(name for name in {*named, *constants} if named[name] != (name in constants))
    assert not wrong, f"{INDEX} must name each constant exactly once, and nothing else: {wrong}"

    blocks = [INTRODUCTION]
    for area in index["areas"]:
        rows = [row(name, constants) for name in area["limits"].split()]
        blocks += [f"## {area['title']}", table(["Limit", "Value", "Constant"], rows), paragraph(area.get("note", ""))]
    return page("the `limits` modules", blocks)
