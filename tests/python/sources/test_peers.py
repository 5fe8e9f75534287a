"""Where two real servers differ, a task gets equal data, or pauses and names the cause."""

import extremes
import joins
import pytest
import spellings
from copies import Copy
from databases import MariaDb, MySql, MySql8
from fleet import has
from trials import MISREAD, pair, seeds

pytestmark = pytest.mark.stage("mariadb")


@pytest.mark.parametrize(
    ("source", "target", "source_folds", "target_folds"),
    [
        (MariaDb, MariaDb, 0, 1),
        (MariaDb, MySql8, 0, 1),
        (MySql8, MariaDb, 0, 0),
        (MariaDb, MariaDb, 1, 0),
        (MySql, MariaDb, 1, 1),
    ],
)
def test_names_in_any_case(source, target, source_folds, target_folds):
    folds = (source_folds, target_folds)
    with pair(source, target, folds) as servers:
        servers.check(spellings.trial(seed, folds) for seed in seeds(12))


@pytest.mark.parametrize("trials", [extremes.values, extremes.computed])
@pytest.mark.parametrize(("source", "target"), [(MariaDb, MySql), (MySql8, MariaDb)])
def test_extreme_values_between_mariadb_and_mysql(source, target, trials):
    with pair(source, target) as servers:
        servers.check(trials(source is MariaDb))


@pytest.mark.parametrize("kind", [MariaDb, MySql8])
def test_a_narrower_column_loses_no_trailing_spaces(kind):
    with pair(kind, kind) as servers:
        servers.check(extremes.narrowed())


@pytest.mark.parametrize(("source", "target"), [(MariaDb, MySql), (MySql8, MariaDb), (MySql, MariaDb)])
def test_statements_that_change_several_tables(source, target):
    with pair(source, target) as servers:
        servers.check(map(joins.trial, seeds(18)))


@pytest.mark.parametrize("is_loaded", [False, True])
def test_a_route_parts_two_tables_that_the_target_takes_for_one(is_loaded):
    with pair(MariaDb, MariaDb, (0, 1)) as servers:
        copy = Copy(servers.cluster, servers.source, servers.target, "s")
        twin = "CREATE TABLE s.T LIKE s.t; INSERT s.T VALUES (2);"
        copy.source(f"CREATE DATABASE s; CREATE TABLE s.t (id INT); INSERT s.t VALUES (1); {'' if is_loaded else twin}")
        copy.submit()
        if is_loaded:
            copy.catch_up()
            copy.source(twin)
        copy.error(spellings.CAUSE)
        has(copy.command("check").stdout, spellings.CAUSE)

        route = {"schema-pattern": "s", "table-pattern": "T", "target-schema": "s", "target-table": "upper"}
        copy.write({"route-rules": ["r"]}, routes={"r": route}, case_sensitive=True)
        for command in "pause s", "update s.json", "resume s":
            copy.cluster(f"task {command}")
        copy.catch_up((spellings.CAUSE,))
        assert copy.target("SELECT * FROM s.t, s.upper") == [["1", "2"]]


def test_json_that_mysql_will_misread_is_named_once_for_each_column():
    with pair(MariaDb, MySql8) as servers:
        copy = Copy(servers.cluster, servers.source, servers.target, "s")
        copy.source("CREATE DATABASE s; CREATE TABLE s.t (loaded JSON)")
        copy.start()
        copy.catch_up()
        has(copy.command("check").stdout, "loaded of `s`.`t`", MISREAD)

        for number, document in enumerate(extremes.DOCUMENTS[:3]):
            insert = f"INSERT s.t (c{number}) VALUES"
            copy.source(f"""ALTER TABLE s.t ADD c{number} JSON; {insert} ('{{"b":1.50,"a":[1E2,"1e999"]}}')""")
            copy.assert_equal()

            copy.source(f"{insert} ({document})")
            has(copy.error(MISREAD), f"`c{number}`")
            copy.source(f"{insert} ({document})")
            copy.cluster("task resume s")
            copy.assert_equal((MISREAD,))
