"""Finds broken links in Markdown files, and broken references to the manual in all other files."""

import pathlib
import posixpath
import re
import urllib.parse
from collections import Counter
from collections.abc import Iterable, Iterator

from markdown_it import MarkdownIt
from pages import anchor

PARSER = MarkdownIt("commonmark").enable("table")
# A page of the manual, with a section title before or after it. The path must not be the end of a URL.
MENTION = re.compile(
    r'(?:"(?P<before>[^"]+)" (?:in|of) `?)?'
    r"(?<!\w/)\b(?P<path>docs/[\w/.-]+\.md)(?:#(?P<anchor>[\w-]+))?"
    r'(?:`?(?:, |: | \(|,? (?:section|under) )"(?P<after>[A-Z][^"]*)")?'
)
# A line break inside a comment, a Rust string or folded YAML.
LINE_BREAK = re.compile(r"\\?\n\s*(?://[/!]?|#)?")


class Page:
    def __init__(self, text: str) -> None:
        self.titles: list[str] = []
        self.anchors: set[str] = set()
        # Each target, with the first line of its paragraph or table row.
        self.links: list[tuple[int, str]] = []

        blocks = PARSER.parse(text)
        for index, block in enumerate(blocks):
            line = block.map[0] + 1 if block.map else 0
            if block.type == "heading_open":
                parts = blocks[index + 1].children or []
                self.titles.append("".join(it.content for it in parts if it.type in ("text", "code_inline")))

            for token in block.children or [block]:
                self.links += [(line, str(token.attrs[name])) for name in ("href", "src") if name in token.attrs]
                if token.type.startswith("html_"):
                    self.links += [(line, it) for it in re.findall(r'\b(?:href|src)="([^"]*)"', token.content)]
                    self.anchors.update(re.findall(r'\b(?:id|name)="([^"]*)"', token.content))

        for name, count in Counter(map(anchor, self.titles)).items():
            self.anchors.update([name, *(f"{name}-{number}" for number in range(1, count))])


class Tree:
    """Files by their paths from `root`. No other file counts as a target, because a clone would lack it."""

    def __init__(self, root: pathlib.Path, files: Iterable[str]) -> None:
        self.root = root
        self.files = sorted(name for name in files if (root / name).is_file())
        self.targets = {*self.files, *(str(it) for name in self.files for it in pathlib.PurePath(name).parents)}
        self.pages = {name: Page((root / name).read_text()) for name in self.files if name.endswith(".md")}

    def problem(self, path: str, fragment: str | None, title: str | None = None) -> str | None:
        if path not in self.targets:
            return f"{path} does not exist, or is not tracked"
        if fragment and path in self.pages and fragment not in self.pages[path].anchors:
            return f"{path} has no anchor #{fragment}"
        if title and title not in self.pages[path].titles:
            return f'{path} has no section "{title}"'
        return None

    def broken_links(self) -> Iterator[str]:
        for name, page in self.pages.items():
            for line, link in page.links:
                url = urllib.parse.urlsplit(urllib.parse.unquote(link))
                if url.scheme or url.netloc:
                    continue
                path = posixpath.join(posixpath.dirname(name), url.path) if url.path else name
                if problem := self.problem(posixpath.normpath(path).lstrip("/"), url.fragment):
                    yield f"{name}:{line}: {problem}"

    def broken_mentions(self) -> Iterator[str]:
        for name in self.files:
            content = (self.root / name).read_bytes()
            if name in self.pages or b"docs/" not in content or b"\0" in content:
                continue
            text = LINE_BREAK.sub(" ", content.decode(errors="replace")).replace('\\"', '"')
            for it in MENTION.finditer(" ".join(text.split())):
                if problem := self.problem(it["path"], it["anchor"], it["before"] or it["after"]):
                    yield f"{name}: {problem}"
