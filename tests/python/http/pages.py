"""The Markdown that the generated pages have in common."""

import re
import textwrap
from collections.abc import Iterable, Sequence


def escaped(text: str) -> str:
    """Keeps `<name>` outside of code spans from being read as HTML."""
    return re.sub(r"(`[^`]*`)|<", lambda found: found[1] or "&lt;", text)


def paragraph(text: str) -> str:
    return textwrap.fill(escaped(text), 120, break_long_words=False, break_on_hyphens=False)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(escaped(cell).replace("|", r"\|") for cell in cells) + " |"

    return "\n".join([line(header), "|---" * len(header) + "|", *map(line, rows)])


def anchor(heading: str) -> str:
    """The anchor that GitHub gives to the first heading with this text."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def page(source: str, blocks: Iterable[str]) -> str:
    notice = f"<!-- Generated from {source}. To update: QUORATE_WRITE_DOCS=1 cargo xtask http -- -k is_current -->"
    return "\n\n".join([notice, *(block.strip() for block in blocks if block)]) + "\n"
