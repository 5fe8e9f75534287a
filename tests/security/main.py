"""TLS, users and limits, with real processes.

Usage: PYTHONPATH=tests/etcd TOOLS/python/bin/python tests/security/main.py PROGRAM TOOLS TEST_PROGRAMS [PART OF A NAME]...

`tests/etcd/fetch TOOLS` makes that directory, and the unit tests leave their programs in target/debug. In a network of its own.
"""

import sys
import time
import traceback

import certificates
import limits
import logins
import routes

tests = {name: test for module in (certificates, logins, routes, limits) for name, test in vars(module).items() if name.startswith("test_")}
passed = failed = 0
for name in (name for name in tests if any(part in name for part in sys.argv[4:] or [""])):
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
