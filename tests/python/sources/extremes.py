"""The extreme values of every type, on each way by which a column gets from MariaDB into MySQL, or back."""

import itertools
from collections.abc import Iterator

from trials import Trial

SESSION = "SET sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES';\n"
SIZES = {"TINYINT": 8, "SMALLINT": 16, "MEDIUMINT": 24, "INT": 32, "BIGINT": 64}
DOUBLES = [
    "1.7976931348623157e308",
    "5e-324",
    "1e-7",
    "1e-16",
    "1e14",
    "1e15",
    "1234567890123456.5e0",
    "1e0 / 3",
    "-0e0",
]
TEXTS = ["''", "' a  '", r"'\0\\\'😀'", "_utf8mb4 x'efbfbff48fbfbf'"]
BYTES = ["''", "x'00'", "x'ff275c2000'"]
DOCUMENTS = [
    """'{"amount": 12345678901234567.89}'""",
    """'{"b":1.50, "a" : 1, "a": 2}'""",
    "'[18446744073709551616, -9223372036854775809, 1E2, -0]'",
    r"""'"\\u00e4\\u001f\\/"'""",
    "'null'",
    r"""JSON_OBJECT('', 1.50, 'q"\\', 0.10, 'ä', 99999999999999999999.9)""",
    f"JSON_ARRAY({', '.join(DOUBLES)})",
]

# What both servers can hold.
COMMON = {
    **{name: [str(-(2 ** (bits - 1))), str(2 ** (bits - 1) - 1)] for name, bits in SIZES.items()},
    **{f"{name} UNSIGNED": ["0", str(2**bits - 1)] for name, bits in SIZES.items()},
    "DECIMAL(65, 0)": ["9" * 65, "-" + "9" * 65],
    "DECIMAL(65, 30)": [f"-{'9' * 35}.{'9' * 30}", f"0.{'0' * 29}1"],
    "FLOAT": ["3.4028234e38", "1.4e-45", "16777217", "0.1"],
    "FLOAT(7, 3)": ["9999.999", "-0.001"],
    "DOUBLE": DOUBLES,
    "DOUBLE(30, 15)": ["0.1", "99999999999999.9"],
    "BIT(64)": ["0", str(2**64 - 1)],
    "YEAR": ["0", "1901", "2155"],
    "DATE": ["0", "'0000-01-01'", "'2021-02-31'", "'2020-00-00'", "'9999-12-31'"],
    "TIME(6)": ["'-838:59:59'", "'838:59:59'", "'-00:00:00.000001'"],
    "DATETIME(6)": ["0", "'0001-01-01'", "'2021-02-31 10:00'", "'9999-12-31 23:59:59.999999'"],
    "TIMESTAMP(6) NULL": ["0", "'1970-01-01 00:00:01'", "'2038-01-19 03:14:07.999999'"],
    "ENUM('2', '1', '')": ["1", "2", "3"],
    f"SET({', '.join(repr(f'v{number}') for number in range(64))})": ["''", "'v0,v63'"],
    **dict.fromkeys(["CHAR(9)", "VARCHAR(9)", "TEXT", "VARCHAR(9) CHARSET utf16"], TEXTS),
    "VARCHAR(9) CHARSET latin1": ["x'8081ff'"],
    **dict.fromkeys(["BINARY(6)", "VARBINARY(6)", "BLOB"], BYTES),
    "GEOMETRY": ["ST_GeomFromText('POINT(10 20)', 4326)", "POINT(1e308, 5e-324)"],
    "JSON": DOCUMENTS,
}
# What only one of them may have. Each value gets a task of its own, so that no pause hides another value.
OF_MARIADB = [
    ("TIME(6)", "'838:59:59.999999'"),
    ("TIMESTAMP(6) NULL", "'1970-01-01 00:00:00.5'"),
    ("DECIMAL(40, 38)", f"0.{'1' * 38}"),
    ("JSON", "'1e999'"),
    ("TEXT", "_utf8mb4 x'eda080'"),
    ("GEOMETRY", "ST_GeomFromText('POINT(999 999)', 4326)"),
    ("UUID", "'ffffffff-ffff-1fff-bfff-ffffffffff00'"),
]
OF_MYSQL = [
    ("JSON", f"{'JSON_ARRAY(' * 40}1.50{')' * 40}"),
    ("JSON", "JSON_ARRAY(TIME '-838:59:59', x'ff', DATE '9999-12-31')"),
    ("TEXT CHARSET gb18030", "'😀'"),
]
REFUSED = "ERROR|would change"

# The source's type, and another that the target has for it.
RETYPED = {
    "JSON": ["JSON", "LONGTEXT"],
    "BIGINT UNSIGNED": ["BIGINT", "DECIMAL(20)", "DOUBLE"],
    "FLOAT": ["DOUBLE"],
    "DATE": ["DATETIME", "TIMESTAMP NULL"],
    "DATETIME(6)": ["TIMESTAMP(6) NULL"],
    "TIMESTAMP(6) NULL": ["DATETIME(6)"],
    "TEXT": ["VARCHAR(3)", "TEXT CHARSET utf8mb3"],
    "BINARY(6)": ["VARBINARY(6)"],
}

# An ALTER converts each of these values into each of these types.
CONVERTED = [
    ("BIGINT", "1"),
    ("DECIMAL(9, 2)", "2.50"),
    ("FLOAT", "1e-7"),
    ("TIME(1)", "'10:11:12.5'"),
    ("DATETIME(1)", "'2020-02-29 23:59:59.9'"),
    ("VARCHAR(40)", "'1e2'"),
    ("JSON", "'true'"),
]
INTO = ["BIGINT", "DECIMAL(30, 1)", "DATE", "VARCHAR(50)", "ENUM('b', '1')", "JSON"]
# Changes that are common, and must be applied.
EVERYDAY = [
    ("INT", "7", "BIGINT"),
    ("INT", "7", "VARCHAR(9)"),
    ("VARCHAR(9)", "'-7'", "INT"),
    ("VARCHAR(9)", "'7.25'", "DECIMAL(9, 2)"),
    ("VARCHAR(9)", "'b'", "ENUM('a', 'b')"),
    ("VARCHAR(30)", "'2020-02-29 10:11:12'", "DATETIME"),
    ("TEXT", "NULL", "JSON"),
    ("DOUBLE", "1.005", "DECIMAL(9, 2)"),
    ("DATETIME(1)", "'2020-02-29 23:59:59.9'", "DATETIME"),
    ("DATETIME", "'2020-02-29 23:59:59'", "DATE"),
    ("JSON", "'[1,2]'", "JSON NOT NULL"),
    ("JSON", "'[1,2]'", "TEXT"),
]
# The servers agree on the first of these.
EXPRESSIONS = [
    ("VARCHAR(99)", "CONCAT('n', id * 2)"),
    ("VARCHAR(99)", "JSON_OBJECT('b', id, 'a', 2)"),
    ("VARCHAR(99)", "JSON_EXTRACT('[12345678901234567.89]', '$[0]')"),
    ("INT", "CAST(TIME '10:11:12.5' AS SIGNED)"),
]
DEFAULTS = [
    "INT DEFAULT x'31'",
    "TEXT DEFAULT ''",
    "JSON DEFAULT ('[1,2.50]')",
    "INT /*M! DEFAULT 1 */ /*!80000 DEFAULT 2 */",
    "DATE DEFAULT '2020-02-29 23:59:59.9'",
]
OTHER_VALUES = "other values|another value"


def rows(table: str, values: list[str], first: int) -> str:
    return "".join(f"INSERT {table} VALUES ({key}, {value});\n" for key, value in enumerate(values, first))


def on_each_way(label: str, types: dict[str, list[str]], may_pause: str = "") -> Iterator[Trial]:
    for way in "load", "sync", "alter":
        trial = Trial(f"{label} by {way}", SESSION, SESSION, may_pause=may_pause, is_verified=not may_pause)

        for number, (kind, values) in enumerate(types.items()):
            # Without a key, a row is found by its value.
            table, key = f"t{number}", "id INT" if way == "sync" else "id INT PRIMARY KEY"
            if way == "load":
                trial.loaded += f"CREATE TABLE {table} ({key}, c {kind});\n{rows(table, values, 100)}"
            elif way == "sync":
                trial.synced += f"CREATE TABLE {table} ({key}, c {kind});\n"
            else:
                trial.loaded += f"CREATE TABLE {table} ({key}); INSERT {table} VALUES (100);\n"
                trial.synced += f"ALTER TABLE {table} ADD c {kind};\n"

            updates = (f"UPDATE {table} SET c = {value} WHERE id = {at};\n" for at, value in enumerate(values[::-1]))
            trial.synced += f"{rows(table, values, 0)} {rows(table, values, 50)} BEGIN; {''.join(updates)} COMMIT;\n"
        yield trial


def values(is_mariadb: bool) -> Iterator[Trial]:
    yield from on_each_way("common values", COMMON)
    for kind, value in OF_MARIADB if is_mariadb else OF_MYSQL:
        yield from itertools.islice(on_each_way(f"{kind} {value:.40}", {kind: [value]}, REFUSED), 2)

    for kind, others in RETYPED.items():
        for other in others:
            for trial in itertools.islice(on_each_way(f"{kind} as {other}", {kind: COMMON[kind]}, REFUSED), 2):
                trial.prepared = f"CREATE TABLE t0 (id INT PRIMARY KEY, c {other})"
                yield trial


def narrowed() -> Iterator[Trial]:
    """A target cuts trailing spaces with only a note, which must not be lost among the notes that are expected."""
    neighbours = ["n INT", "n DECIMAL(9, 1) AS (id * 0.25) STORED", "n ENUM('a')"]
    for neighbour, way, is_cut in itertools.product(neighbours, ["load", "insert", "update"], [True, False]):
        value = "'ab    '" if is_cut else "'ab '"
        names, rest = ("id, c, n", ", 0") if "ENUM" in neighbour else ("id, c", "")
        # More rows than a server lists warnings by default.
        filled = ", ".join(f"({number}, 'x'{rest})" for number in range(1, 2000))
        last = "'x'" if way == "update" else value
        insert = f"SET sql_mode = ''; INSERT t ({names}) VALUES {filled}, (2001, {last}{rest});"

        table = f"CREATE TABLE t (id INT PRIMARY KEY, c VARCHAR(9), {neighbour});"
        yield Trial(
            f"{value} beside {neighbour} by {way}",
            loaded=table + ("" if way == "insert" else insert),
            synced={"insert": insert, "update": f"UPDATE t SET c = {value} WHERE id > 1990"}.get(way, ""),
            prepared=table.replace("VARCHAR(9)", "VARCHAR(3)"),
            may_pause="would change a value" if is_cut else "",
        )


def conversions(label: str, changes: list[tuple[str, str, str]]) -> Trial:
    trial = Trial(label, SESSION, SESSION)
    for number, (old, value, new) in enumerate(changes):
        trial.loaded += f"CREATE TABLE t{number} (id INT, c {old});\n{rows(f't{number}', [value], 0)}"
        trial.synced += f"ALTER TABLE t{number} {'CHANGE c d' if old == 'VARCHAR(40)' else 'MODIFY c'} {new};\n"
    return trial


def computed(is_mariadb: bool) -> Iterator[Trial]:
    """Values that are not in the log, or that the target computes again."""
    yield conversions("everyday conversions", EVERYDAY)
    for (old, value), new in itertools.product(CONVERTED, INTO):
        trial = conversions(f"{old} {value} into {new}", [(old, value, new)])
        trial.may_pause, trial.refusals = f"{OTHER_VALUES}|{REFUSED}", "ERROR (1265|1292|1366|31..|4025)"
        yield trial

    table = "CREATE TABLE t (id INT PRIMARY KEY); INSERT t VALUES (1);"
    kinds = [f"{kind.removesuffix(' NULL')} NOT NULL" for kind in COMMON if kind != "GEOMETRY"]
    kinds += ["JSON DEFAULT (JSON_ARRAY())", "DATETIME DEFAULT NOW()", *(["JSON DEFAULT '{ }'"] if is_mariadb else [])]
    added = ", ".join(f"ADD c{number} {kind}" for number, kind in enumerate(kinds))
    yield Trial("everyday defaults", table, f"{SESSION} ALTER TABLE t {added}")
    for column in DEFAULTS:
        yield Trial(column, table, f"SET sql_mode = ''; ALTER TABLE t ADD c {column}", may_pause=OTHER_VALUES)

    for number, (kind, expression) in enumerate(EXPRESSIONS):
        may_pause, stored = OTHER_VALUES if number else "", f"{kind} AS ({expression}) STORED"
        for column in f"{kind} DEFAULT ({expression})", stored:
            yield Trial(column, table, f"ALTER TABLE t ADD c {column}", may_pause=may_pause)
        for key in "id INT", "id INT PRIMARY KEY":
            filled = f"CREATE TABLE t ({key}, c {stored}); INSERT t (id) VALUES (1), (2);"
            yield Trial(f"{key}, {stored} by load", loaded=filled, may_pause=may_pause)
            yield Trial(f"{key}, {stored} by sync", synced=filled, may_pause=may_pause)

    if is_mariadb:
        oracle = "SET sql_mode = ORACLE; CREATE TABLE t (c DATE); INSERT t VALUES ('2020-02-29 10:11:12')"
        yield Trial("Oracle's DATE", synced=oracle, may_pause=REFUSED)
