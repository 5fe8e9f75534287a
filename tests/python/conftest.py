"""Picks the tests of one stage of `cargo xtask`.

A test belongs to the stage that its folder is named after, unless it is marked with another:
`@pytest.mark.stage("mariadb")`. The stage `extended` of the tier long takes the slow tests of the tier ci's folders.
"""

import signal

import pytest

# The helpers assert too, and their failures are to show values.
pytest.register_assert_rewrite("cluster", "members")

# Under `nohup`, the programs under test would ignore SIGHUP too. Unlike that setting, a handler is not inherited.
if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--stage", help="the stage of `cargo xtask` whose tests run")


def pytest_configure(config: pytest.Config) -> None:
    if not config.getoption("stage"):
        raise pytest.UsageError(
            "these tests need their programs, and a network of their own: run `cargo xtask STAGE -- -k NAME`"
        )


def stage_of(test: pytest.Item) -> str:
    mark = test.get_closest_marker("stage")
    return mark.args[0] if mark else test.path.parent.name


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    stage = config.getoption("stage")
    config.hook.pytest_deselected(items=[test for test in items if stage_of(test) != stage])
    items[:] = [test for test in items if stage_of(test) == stage]
