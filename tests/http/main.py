"""Tests the HTTP side of a master with the tools that its users have.

Usage: PYTHONPATH=tests/etcd TOOLS/python/bin/python tests/http/main.py PROGRAM TOOLS [SUITE...]

`tests/http/fetch TOOLS` makes that directory. In a network of its own: the ports are fixed.
"""

import pathlib
import sys
import time

import alerts
import manual
import monitoring
import openapi


def main() -> None:
    program, tools = (pathlib.Path(name).absolute() for name in sys.argv[1:3])
    suites = {"openapi": openapi.suite, "manual": manual.suite, "alerts": alerts.suite, "monitoring": monitoring.suite}
    for name in sys.argv[3:] or suites:
        begun, passed = time.monotonic(), 0
        for passed, what in enumerate(suites[name](program, tools), 1):
            print(f"{name}: {what} ... ok", flush=True)
        print(f"test result: ok. {passed} passed; 0 failed; {name} in {time.monotonic() - begun:.0f} s", flush=True)


main()
