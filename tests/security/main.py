"""TLS, users and limits, with real processes.

Usage: PYTHONPATH=tests/etcd TOOLS/python/bin/python tests/security/main.py PROGRAM TOOLS TEST_PROGRAMS [PART OF A NAME]...

`tests/etcd/fetch TOOLS` makes that directory, and the unit tests leave their programs in target/debug. In a network of its own.
"""

import sys

import certificates
import limits
import logins
import routes
from runner import run_tests

run_tests([certificates, logins, routes, limits], sys.argv[4:])
