"""Runs the dashboard's tests: main.py PROGRAM [WORD]... Started by `run`."""

import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

import alone
import shared
from cluster import DEADLINE_SECONDS, Cluster
from playwright.sync_api import BrowserContext, sync_playwright
from tab import Tab

Test = Callable[[Tab, Cluster], None]


def passes(test: Test, browser: BrowserContext, cluster: Cluster) -> bool:
    begun = time.monotonic()
    tab = Tab(browser, cluster)
    try:
        cluster.leader()
        test(tab, cluster)
        assert not tab.errors, "errors in the console"
    except Exception:
        print(f"test {test.__name__} ... FAILED\n{traceback.format_exc()}console: {tab.errors[:10]}")
        print(f"page: {tab.page.inner_text('body')[:2000]!r}")
        for log in sorted(cluster.directory.glob("*.log")):
            print(log.name, *log.read_text().splitlines()[-3:], sep="\n  ")
        tab.shot(f"failed-{test.__name__}")
        return False
    finally:
        tab.page.close()
    print(f"test {test.__name__} ... ok ({time.monotonic() - begun:.1f} s)")
    return True


def main(program: str, *words: str) -> int:
    def chosen(module: object) -> list[Test]:
        return [test for name, test in vars(module).items() if name.startswith("test_") and any(word in name for word in words or [""])]

    results = []
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-dashboard-", ignore_cleanup_errors=True)))
        three = stack.enter_context(closing(Cluster(program, directory / "shared", 3)))
        ones = {test: stack.enter_context(closing(Cluster(program, directory / test.__name__, 1))) for test in chosen(alone)}
        chromium = stack.enter_context(sync_playwright()).chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
        browser = chromium.new_context(viewport={"width": 1280, "height": 800})
        browser.set_default_timeout(DEADLINE_SECONDS * 1000)
        # Keeps the window open: a new one for each test is slow.
        browser.new_page()
        for test, one in ones.items():
            results.append(passes(test, browser, one))
            one.close()
        if tests := chosen(shared):
            shared.fill(three)
            results += [passes(test, browser, three) for test in tests]
    good = bool(results) and all(results)
    print(f"test result: {'ok' if good else 'FAILED'}. {results.count(True)} passed; {results.count(False)} failed;")
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
