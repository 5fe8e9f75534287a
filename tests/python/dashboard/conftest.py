"""A Chromium for all tests of the dashboard, and a new tab and master for each."""

import shutil

import pytest
from backend import DEADLINE_SECONDS, Backend
from playwright.sync_api import sync_playwright
from tab import Tab


@pytest.fixture(scope="session")
def browser():
    with sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
        context = chromium.new_context(viewport={"width": 1280, "height": 800})
        context.set_default_timeout(DEADLINE_SECONDS * 1000)
        # Keeps the window open: a new one for each test is slow.
        context.new_page()
        yield context


@pytest.fixture
def cluster():
    with Backend(1) as one:
        yield one


@pytest.fixture
def tab(browser, cluster, request):
    cluster.leader()
    opened = Tab(browser, cluster)
    failures = request.session.testsfailed
    yield opened

    if request.session.testsfailed > failures:
        print(f"page: {opened.page.inner_text('body')[:2000]!r}")
        for running in cluster.processes:
            print(*running.output().splitlines()[-3:], sep="\n")
        opened.shot(f"failed-{request.node.name}")

    opened.page.close()
    assert not opened.errors, "errors in the console"
