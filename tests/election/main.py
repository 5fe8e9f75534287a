"""Elections, external mode and the plain node, with real processes, on Quorate and on a real etcd.

Usage: PYTHONPATH=tests/etcd ETCD/python/bin/python tests/election/main.py PROGRAM ETCD GO EXAMPLES [PART OF A NAME]...

`tests/etcd/fetch ETCD` and `tests/election/fetch GO` make these directories; EXAMPLES has those of the workspace. In a network of its own.
"""

import sys

import commands
import external
import node
import services
from runner import run_tests

run_tests([services, commands, external, node], sys.argv[5:])
