"""Draws docs/reference/performance.svg from the tables of performance.md, so that the two cannot disagree."""

import pathlib
from xml.sax.saxutils import escape

DOCS = pathlib.Path(__file__).parents[3] / "docs"
GROUPS = {
    "Higher is better": [
        "puts, 1 client, per second",
        "puts, 256 clients, per second",
        "Kubernetes transactions, per second",
        "linearizable reads, per second",
        "keep-alives, 64 streams, per second",
    ],
    "Lower is better": [
        "CPU time per put, all members, µs",
        "failover after a leader crash, ms",
        "submission to task start, ms",
        "memory per running task, KiB",
    ],
}
COLOURS = ["#1f6feb", "#afb8c1"]
WIDTH = 820
BARS_LEFT = 310
LONGEST_BAR = 340
LINE = 17


def figures(row: str) -> dict[str, float]:
    """The first two figures of a row, by the heads of their columns."""
    for table in (DOCS / "reference/performance.md").read_text().split("\n\n"):
        head, *lines = ([cell.strip() for cell in line.split("|")[1:4]] for line in table.splitlines())
        for cells in lines:
            if cells[:1] == [row]:
                return {head[at]: float(cells[at].split()[0].replace(",", "")) for at in (1, 2)}
    raise LookupError(f"performance.md has no row `{row}`")


def text(x: float, y: float, words: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {style}>{escape(words)}</text>'


def main() -> None:
    shapes = []
    y = 0

    for title, rows in GROUPS.items():
        shapes.append(text(BARS_LEFT, y + 24, title, 'font-weight="bold"'))
        y += 2 * LINE

        for row in rows:
            shapes.append(text(BARS_LEFT - 10, y + LINE + 3, row, 'text-anchor="end"'))
            pair = figures(row)
            for (program, figure), colour in zip(pair.items(), COLOURS, strict=True):
                length = LONGEST_BAR * figure / max(pair.values())
                shapes.append(f'<rect x="{BARS_LEFT}" y="{y}" width="{length:.0f}" height="15" fill="{colour}"/>')
                shapes.append(text(BARS_LEFT + length + 6, y + 12, f"{program}: {figure:,.0f}"))
                y += LINE
            y += 10

    frame = f'xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" font-family="sans-serif" font-size="13"'
    lines = [f"<svg {frame}>", '<rect width="100%" height="100%" fill="white"/>', *shapes, "</svg>\n"]
    (DOCS / "reference/performance.svg").write_text("\n".join(lines))


if __name__ == "__main__":
    main()
