"""When `task stop` or `task cutover` says "stopped", nothing more is written."""

import signal

import pytest
from fleet import has
from members import wait_until

pytestmark = pytest.mark.stage("mariadb")
SOON = "--idle=300ms"


def test_a_cut_over_needs_the_end_of_the_writes_and_equal_tables(copy):
    source, target = copy.source, copy.target
    source("CREATE TABLE s.n (id INT AUTO_INCREMENT PRIMARY KEY); CREATE VIEW s.v AS SELECT 1; CREATE USER app")
    source("CREATE PROCEDURE s.p() SELECT 1; CREATE TRIGGER s.g BEFORE INSERT ON s.n FOR EACH ROW SET @a = 1")
    copy.start()
    copy.catch_up()

    with source.repeating("UPDATE s.t SET v = UUID() WHERE id = 1; DO SLEEP(0.01)"):
        has(copy.command("cutover", "--wait=1s").stderr, "source db is still receiving writes")

    target("UPDATE s.t SET v = 'B' WHERE id = 2")
    refused = copy.command("cutover", SOON)
    assert refused.returncode == 1 and "id=2 has other values" in refused.stdout

    copy.cluster("task pause s")
    source("UPDATE s.t SET v = 'B' WHERE id = 2; BEGIN; INSERT s.n VALUES (41); ROLLBACK")
    has(copy.command("cutover", SOON).stderr, "and the task is not running")

    copy.cluster("task resume s")
    for _ in ("at first", "as after an interruption"):
        said = copy.cluster(f"task cutover {copy.files} {SOON}")
        has(said, "3 rows are equal", "view `s`.`v`", "trigger `s`.`g`", "routine `s`.`p`", "user app@%")
        has(said, "ALTER TABLE `s`.`n` AUTO_INCREMENT = 42", "task s is stopped")

    source("DROP DATABASE s")
    copy.cannot_start("was cut over")
    assert len(target("SELECT * FROM s.t")) == 3


def test_rows_that_a_filter_has_kept_must_be_accepted(copy):
    keep = {"schema-pattern": "s", "events": ["delete", "truncate"], "action": "Ignore"}
    copy.start({"filter-rules": ["keep"]}, filters={"keep": keep})
    copy.catch_up()
    copy.source("TRUNCATE s.t")

    assert copy.command("cutover", SOON).returncode == 4
    has(copy.command("cutover", SOON, "--accept-filtered").stdout, "3 rows differ, as a filter", "is stopped")


def test_a_stop_ends_the_statement_that_the_target_is_running(copy):
    copy.start()
    copy.catch_up()
    waiting = "SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'DROP TABLE%'"

    with copy.target.repeating("SET autocommit = 0; SELECT * FROM s.t; DO SLEEP(0.1)"):
        copy.source("DROP TABLE s.t")
        wait_until("the drop", lambda: copy.target(waiting))
        has(copy.cluster("task stop s"), "is stopped")
        assert not copy.target(waiting)
    assert len(copy.target("SELECT * FROM s.t")) == 3


def test_a_stop_that_no_worker_confirms_says_so(copy):
    copy.start()
    copy.catch_up()
    (worker,) = (it for it in copy.cluster.processes if "--shared-dir" in it.process.args)

    worker.process.send_signal(signal.SIGSTOP)
    try:
        said = copy.cluster("task stop s --timeout=2s")
        assert "its worker has not answered" in said and "stopped" not in said
        has(copy.cluster(f"task cutover {copy.files} {SOON}"), "is stopped")
        copy.source("DROP TABLE s.t")
        ends = worker.output().count(" ends: ")
    finally:
        worker.process.send_signal(signal.SIGCONT)

    wait_until("the end of its run", lambda: worker.output().count(" ends: ") > ends)
    assert len(copy.target("SELECT * FROM s.t")) == 3
