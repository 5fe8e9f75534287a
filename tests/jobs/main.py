"""Jobs in files and of registered types, with real processes.

Usage: PYTHONPATH=tests/etcd TOOLS/python/bin/python tests/jobs/main.py PROGRAM TOOLS EXAMPLES [PART OF A NAME]...

`tests/jobs/fetch TOOLS` makes that directory, and the unit tests leave the examples in target/debug/examples. In a network of its own.
"""

import sys

import engine
import files
import tasks
from runner import run_tests

run_tests([files, tasks, engine], sys.argv[4:])
