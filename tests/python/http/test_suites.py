"""The HTTP side of a master, with the tools that its users have."""

import functools

import alerts
import manual
import monitoring
import openapi
import pytest
from programs import PROGRAM, TOOLS


@pytest.mark.parametrize(
    "suite",
    [
        pytest.param(openapi.suite, id="openapi"),
        pytest.param(functools.partial(openapi.suite, fuzzes=True), id="random", marks=pytest.mark.stage("extended")),
        pytest.param(manual.suite, id="manual"),
        pytest.param(alerts.suite, id="alerts"),
        pytest.param(monitoring.suite, id="monitoring", marks=pytest.mark.stage("extended")),
    ],
)
def test_every_step_holds(suite):
    steps = 0
    for step in suite(PROGRAM, TOOLS):
        # A failure shows how far the suite came.
        print(step)
        steps += 1

    assert steps > 0
