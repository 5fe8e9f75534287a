"""A data migration with real masters, workers, files and a real MariaDB.

Usage: PYTHONPATH=tests/etcd:tests/jobs TOOLS/python/bin/python tests/sources/main.py PROGRAM TOOLS EXAMPLES [PART OF A NAME]...

`tests/sources/fetch TOOLS` makes that directory, and the unit tests leave the examples in target/debug/examples. In a network of its own.
"""

import sys

import mariadb
import mistakes
import openapi
import workflows
from runner import run_tests

run_tests([workflows, mistakes, openapi, mariadb], sys.argv[4:])
