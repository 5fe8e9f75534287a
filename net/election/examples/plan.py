"""The ten lines of docs/guides/election.md, with nothing but Python's own library.

Usage: python3 plan.py 127.0.0.1:2379 10.0.0.7:80
"""

import base64
import json
import sys
import time
import urllib.request
from typing import Any

endpoint, me = sys.argv[1:]


def call(route: str, **body: object) -> Any:
    with urllib.request.urlopen(f"http://{endpoint}/v3/{route}", json.dumps(body).encode(), timeout=5) as answer:
        return json.load(answer)


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


key, lease, token = b64("scheduler/members/leader"), call("lease/grant", TTL=10)["ID"], 0
while call("lease/keepalive", ID=lease)["result"].get("TTL"):
    put = {"key": b64("plan"), "value": b64(me)} if token else {"key": key, "value": b64(me), "lease": lease}
    done = call("kv/txn", compare=[{"key": key, "target": "MOD", "mod_revision": token}], success=[{"request_put": put}])
    if done.get("succeeded"):
        token = token or done["header"]["revision"]
    elif token:
        break
    time.sleep(1)
sys.exit("this member does not lead any more")
