"""The settings that the users' programs share."""

from backend import Backend
from commands import MARKUP, quorate
from playwright.sync_api import expect
from tab import Tab


def test_settings_are_shown_and_deleted(tab: Tab, cluster: Backend) -> None:
    quorate(cluster, "config set proxy.port 19530")
    quorate(cluster, f"config set proxy.banner '{MARKUP}'")

    tab.go("config")
    expect(tab.rows("Settings")).to_contain_text([MARKUP, "19530"])
    tab.fits("config")

    tab.act(tab.rows("Settings", "banner"), "Delete", "/v1/configuration/configure")
    expect(tab.rows("Settings").locator("code")).to_have_text(["/proxy/port", "19530"])
