"""The HTTP side of a master, with the tools that its users have."""

import alerts
import manual
import monitoring
import openapi
import pytest
from programs import PROGRAM, TOOLS


@pytest.mark.parametrize("suite", [openapi, manual, alerts, monitoring], ids=lambda module: module.__name__)
def test_every_step_holds(suite):
    steps = 0
    for step in suite.suite(PROGRAM, TOOLS):
        # A failure shows how far the suite came.
        print(step)
        steps += 1

    assert steps > 0
