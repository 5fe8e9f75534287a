"""Links in the Markdown files resolve, and so do the pages and sections that sources and alerts name."""

import pathlib

import pytest
from links import Tree
from members import run
from programs import DOCS, ROOT


@pytest.fixture(scope="module")
def tree() -> Tree:
    tracked = Tree(ROOT, run("git", "-C", ROOT, "ls-files", "-z").stdout.split("\0"))
    assert "README.md" in tracked.pages
    return tracked


def test_relative_links_and_anchors_resolve(tree: Tree) -> None:
    if broken := list(tree.broken_links()):
        pytest.fail("\n".join(broken), pytrace=False)


def test_pages_and_sections_named_in_sources_exist(tree: Tree) -> None:
    if broken := list(tree.broken_mentions()):
        pytest.fail("\n".join(broken), pytrace=False)


@pytest.mark.parametrize(
    ("name", "template", "valid", "invalid"),
    [
        ("a.md", "[text]({})", "docs", "gone"),
        ("a.md", "[two\nlines](PAGE#{})", "a-lost-disk-1", "a-lost-disk-2"),
        ("a.md", "| A |\n|---|\n| [text](PAGE#{}) |", "old", "comment"),
        ("a.md", "# Own\n[text][1]\n\n[1]: #{}", "own", "old"),
        ("a.md", "![picture]({}) `[code](gone)`", "https://example.com/a.png", "a.png"),
        ("a.md", '<img src="{}">', "PAGE", "../PAGE"),
        ("a.rs", "// See `docs/{}.md`.", "page", "gone"),
        ("a.rs", "// See ../PAGE#{}.", "old", "new"),
        ("a.rs", '"see \\"A lost \\\n    {}\\" in PAGE"', "disk", "key"),
        ("a.rs", '/// See PAGE, "A lost\n/// {}".', "disk", "key"),
        ("a.yml", 'text: >\n  See "A\n  lost {}" in\n  PAGE.', "disk", "key"),
    ],
)
def test_each_form_is_checked(tmp_path: pathlib.Path, name: str, template: str, valid: str, invalid: str) -> None:
    page = str(pathlib.PurePath("docs", "page.md"))
    (tmp_path / "docs").mkdir()
    (tmp_path / page).write_text('# A lost `disk`\n## A lost disk!\n<a id="old"></a>\n\n```sh\n# comment\n```\n')

    for target, problems in (valid, 0), (invalid, 1):
        (tmp_path / name).write_text(template.format(target).replace("PAGE", page))
        tree = Tree(tmp_path, [name, page])
        assert len([*tree.broken_links(), *tree.broken_mentions()]) == problems, target


@pytest.mark.parametrize(
    ("name", "sections"),
    [
        ("databases.md", ["When a task pauses"]),
        ("kubernetes.md", []),
        ("monitoring.md", []),
        ("operations.md", ["Open files"]),
        ("recovery.md", ["A majority is lost", "All addresses have changed", "A lost disk", "A slow disk"]),
        ("recovery.md", ["A follower far behind", "Damage found while it runs", "Masters whose states differ"]),
        ("recovery.md", ["Disk space"]),
    ],
)
def test_pages_named_by_released_messages_and_alerts_lead_to_their_sections(name: str, sections: list[str]) -> None:
    text = (DOCS / name).read_text()
    assert [section for section in sections if f"[{section}](" not in text] == []
