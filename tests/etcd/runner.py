"""Runs the functions of modules whose names begin with `test_`, and counts them as cargo does."""

import sys
import time
import traceback
from types import ModuleType


def run_tests(modules: list[ModuleType], parts: list[str]) -> None:
    tests = {name: test for module in modules for name, test in vars(module).items() if name.startswith("test_")}
    passed = failed = 0
    for name in (name for name in tests if any(part in name for part in parts or [""])):
        begun = time.monotonic()
        try:
            tests[name]()
            passed += 1
            print(f"{name} ... ok in {time.monotonic() - begun:.0f} s", flush=True)
        except Exception:
            failed += 1
            print(f"{name} ... FAILED\n{traceback.format_exc()}", flush=True)
    print(f"test result: {'FAILED' if failed else 'ok'}. {passed} passed; {failed} failed;")
    sys.exit(failed > 0)
