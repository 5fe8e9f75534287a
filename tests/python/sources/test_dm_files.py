"""Files as they are written for DM: each key has its effect, is named as having none, or is refused."""

import json
import pathlib

import pytest
from fleet import has
from members import run
from migration import started

SOURCE = """
source-id: "east"
server-id: 101
flavor: ''
enable-gtid: true
relay-binlog-name: ''
from: { host: "db.example", port: 3306, user: dm, password: "123456", security: { ssl-ca: /etc/ca.pem } }
checker: { check-enable: true }
"""
TASK = """---
name: shop
task-mode: incremental
is-sharding: false
shard-mode: ""
enable-heartbeat: true
target-database:
  host: "tidb.example"
  port: 4000
  user: "root"
  password: "hidden"
  session: { sql_mode: "ANSI", tidb_skip_utf8_check: true }
mysql-instances:
  - source-id: "east"
    meta: { binlog-name: mysql-bin.000002, binlog-pos: 320, binlog-gtid: "0-1-7" }
    black-white-list: "old"
    route-rules: ["merge"]
    filter-rules: ["keep"]
    expression-filters: []
    loader-config-name: "global"
    syncer: { worker-count: 16, batch: 50 }
black-white-list:
  old: { do-dbs: ["shop_*"] }
routes:
  merge: { schema-pattern: "shop_*", table-pattern: "orders_?", target-schema: shop, target-table: orders }
filters:
  keep: { schema-pattern: "shop_*", events: ["truncate table"], sql-pattern: ['^DROP\\s+TABLE'], action: Ignore }
mydumpers:
  global: { extra-args: "--consistency none" }
loaders:
  global: { pool-size: 64, dir: "./dumped_data" }
"""


@pytest.fixture(scope="module")
def cluster():
    with started() as cluster:
        yield cluster


def test_keys_without_effect_are_named_and_the_others_reach_the_subtask(cluster):
    pathlib.Path("source.yaml").write_text(SOURCE)
    pathlib.Path("task.yaml").write_text(TASK)

    has(run(*cluster.words, "source", "create", "source.yaml").stderr, "no effect here: server_id, checker")
    said = run(*cluster.words, "task", "start", "task.yaml").stderr
    has(said, "enable_heartbeat", "session.sql_mode", "loaders.global.dir", "syncer.worker_count", "extra_args")

    (status,) = cluster.http("POST", "/v1/sources/list", {})["sources"]
    assert status["source"]["config"]["mysql_tls"]["ca"] == "/etc/ca.pem"
    (subtask,) = status["subtasks"]
    assert subtask["from"] == "mysql-bin.000002:320" and "hidden" not in subtask["config"]
    instance = json.loads(subtask["config"])["migration"]["instances"]["east"]
    assert (instance["start_gtids"], instance["lanes"], instance["batch"]) == ("0-1-7", 32, 50)
    assert instance["selection"]["do_schemas"] == ["shop_*"]
    assert [len(instance["routes"]), len(instance["filters"])] == [1, 1]


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ('shard-mode: ""', "shard-mode: optimistic", "line 5: shard_mode: the DDL of shards is not coordinated"),
        ("expression-filters: []", "expression-filters: [even]", "line 19: mysql_instances[0].expression_filters"),
        ("--consistency none", "--where id<5", "line 29: mydumpers.global.extra_args: --where is not supported"),
        ('["merge"]', '["merged"]', "line 17: mysql_instances[0].route_rules[0]: routes has no `merged`"),
        ("truncate table", "drop column", 'line 27: filters.keep.events[0]: the event "drop column" is not supported'),
        ('["shop_*"]', '["~shop_("]', 'line 23: black_white_list.old.do_dbs[0]: "~shop_(" is no pattern'),
        ("0-1-7", "7", 'line 15: mysql_instances[0].meta.binlog_gtid: "7" is no set of transaction ids'),
        ("  host:", "  hots:", "line 8: target_database.hots: there is no such key"),
    ],
)
def test_what_would_change_the_data_or_is_wrong_is_refused_with_its_line(cluster, old, new, said):
    has(cluster("task start -", TASK.replace(old, new), 2), said)
