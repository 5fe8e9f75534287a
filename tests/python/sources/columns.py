"""Columns of every type, with random values, and what the target must have for what SELECT gives."""

import decimal
import json
import random
import struct
import uuid
from collections.abc import Callable
from typing import Any, NamedTuple

LETTERS = (
    "az AZ09 ?\\~[{'\"\0\t\n äÜß§€ñåœ łčőğış Ωπ Жяїґ שלום سلام ไทย აბ Աբ 学校你好國語 ひらカナｶﾅ¥‾①㈱ 한글 😀𠀋 ÿ\x81"
)


class Column(NamedTuple):
    type: str
    # An expression with a random value.
    value: Callable[[], str]
    # What is selected, with {} for the column. The test gets it as bytes.
    selected: list[str]
    # Whether the target's value is right for that.
    fits: Callable[..., bool]


def as_text(expected: Callable[[str], object]) -> Callable[[Any, bytes], bool]:
    return lambda found, selected: found == (wanted := expected(selected.decode())) and type(found) is type(wanted)


def fits_bytes(found: Any, selected: bytes) -> bool:
    try:
        return bool(found == selected.decode())
    except UnicodeDecodeError:
        return bool(found == {"hex": selected.hex()})


def fits_text(found: Any, converted: bytes, raw: bytes, back: bytes) -> bool:
    """Hex is right only where Unicode lacks a character."""
    if isinstance(found, dict):
        is_odd = raw != back or "\ufffd" in converted.decode(errors="replace")
        return found == {"hex": raw.hex()} and is_odd
    return bool(found.encode() == converted)


def fits_json(found: str, selected: bytes) -> bool:
    return bool(json.loads(found, parse_float=decimal.Decimal) == json.loads(selected, parse_float=decimal.Decimal))


def fraction(text: str) -> str:
    """As the target has it: none, or six digits."""
    whole, _, digits = text.partition(".")
    return f"{whole}.{digits:0<6}" if digits.strip("0") else whole


class Columns:
    def __init__(
        self, dice: random.Random, is_mariadb: bool, collations: dict[str, list[str]], has_vectors: bool = True
    ) -> None:
        self.dice = dice
        self.is_mariadb = is_mariadb
        self.collations = collations
        self.has_vectors = has_vectors

    def every_kind(self) -> list[Column]:
        """One of each type and of each character set, with random sizes."""
        sizes = {"TINYINT": 8, "SMALLINT": 16, "MEDIUMINT": 24, "INT": 32, "BIGINT": 64}
        return [
            *(self.integer(name, bits, signed) for name, bits in sizes.items() for signed in (False, True)),
            *self.floats(),
            *(self.decimal() for _ in range(4)),
            *(column for decimals in range(7) for column in self.times(decimals)),
            *self.dates(),
            *self.choices(),
            *(self.text(charset) for charset in self.collations),
            *(self.binary() for _ in range(6)),
            *self.shapes(),
            *(self.of_mariadb() if self.is_mariadb else self.of_mysql()),
        ]

    def between(self, least: int, most: int) -> int:
        return self.dice.choice([least, most, max(least, 0), *(self.dice.randint(least, most) for _ in range(3))])

    def integer(self, name: str, bits: int, signed: bool) -> Column:
        least = -(1 << bits - 1) if signed else 0
        kind = name if signed else f"{name} UNSIGNED"
        return Column(kind, lambda: str(self.between(least, least + (1 << bits) - 1)), ["{}"], as_text(int))

    def floats(self) -> list[Column]:
        def value(exponent: int) -> str:
            return f"{self.dice.randint(-99_999, 99_999)}e{self.dice.choice([-1, self.between(-exponent, exponent)])}"

        def fits_float(found: float, short: bytes, exact: bytes) -> bool:
            return found == float(short) and struct.pack("f", found) == struct.pack("f", float(exact))

        return [
            Column("FLOAT", lambda: value(30), ["{}", "{} + 0e0"], fits_float),
            Column("DOUBLE", lambda: f"{value(300)} / 7", ["{}"], as_text(float)),
        ]

    def decimal(self) -> Column:
        precision = self.between(1, 65)
        scale = self.between(0, min(precision, 30))

        def value() -> str:
            most = 10 ** self.dice.randint(1, precision) - 1
            return f"'{decimal.Decimal(f'{self.between(-most, most)}e-{scale}'):f}'"

        return Column(f"DECIMAL({precision}, {scale})", value, ["{}"], as_text(str))

    def clock(self, hours: int) -> str:
        parts = (self.between(0, hours), self.between(0, 59), self.between(0, 59), self.between(0, 999_999))
        return "{:02}:{:02}:{:02}.{:06}".format(*parts)

    def day(self) -> str:
        return f"{self.between(0, 9999):04}-{self.between(0, 12):02}-{self.between(0, 28):02}"

    def times(self, decimals: int) -> list[Column]:
        def moment() -> str:
            return self.dice.choice(["0", f"FROM_UNIXTIME({self.between(1, 2**31 - 2)}.{self.between(0, 999_999):06})"])

        def duration() -> str:
            return f"'{self.dice.choice(['', '-'])}{self.clock(838)}'"

        fits = as_text(fraction)
        return [
            Column(f"TIME({decimals})", duration, ["{}"], fits),
            Column(f"DATETIME({decimals})", lambda: f"'{self.day()} {self.clock(23)}'", ["{}"], fits),
            Column(f"TIMESTAMP({decimals}) NULL", moment, ["UNIX_TIMESTAMP({})"], fits),
        ]

    def dates(self) -> list[Column]:
        return [
            Column("DATE", lambda: f"'{self.day()}'", ["{}"], as_text(str)),
            Column("YEAR", lambda: str(self.dice.choice([0, self.between(1901, 2155)])), ["{}"], as_text(str)),
        ]

    def choices(self) -> list[Column]:
        def listed(count: int) -> str:
            return ", ".join(f"'v{number}'" for number in range(count))

        bits, members, items = self.between(1, 64), self.between(1, 63), self.dice.choice([3, 300])
        number = ["CAST({} AS UNSIGNED)"]
        return [
            Column(f"BIT({bits})", lambda: str(self.between(0, (1 << bits) - 1)), number, as_text(int)),
            Column(f"SET({listed(members)})", lambda: str(self.between(0, (1 << members) - 1)), number, as_text(int)),
            Column(f"ENUM({listed(items)})", lambda: str(self.between(0, items)), number, as_text(int)),
        ]

    def compressed(self, kind: str) -> str:
        is_fixed = kind.startswith(("CHAR", "BINARY"))
        return f"{kind} COMPRESSED" if self.is_mariadb and not is_fixed and self.dice.random() < 0.3 else kind

    def text(self, charset: str) -> Column:
        def value() -> str:
            if self.dice.random() < 0.3 and not charset.startswith(("utf", "ucs")):
                return f"x'{self.dice.randbytes(self.dice.randint(0, 8)).hex()}'"
            letters = "".join(self.dice.choices(LETTERS, k=self.dice.choice([0, 1, 5, 40])))
            return f"CONVERT(REPEAT(_utf8mb4 x'{letters.encode().hex()}', {self.dice.choice([1, 9])}) USING {charset})"

        kinds = ["CHAR(0)", "CHAR(9)", "CHAR(255)", "VARCHAR(60)", "VARCHAR(255)", "TINYTEXT", "TEXT", "LONGTEXT"]
        kind = f"{self.compressed(self.dice.choice(kinds))} COLLATE {self.dice.choice(self.collations[charset])}"
        converted = "CONVERT({} USING utf8mb4)"
        return Column(kind, value, [converted, "{}", f"CONVERT({converted} USING {charset})"], fits_text)

    def binary(self) -> Column:
        def value() -> str:
            part = self.dice.choice([b"", b"ab", self.dice.randbytes(7)]) + self.dice.choice([b"", b"\0", b" "])
            return f"REPEAT(x'{part.hex()}', {self.dice.choice([1, 100])})"

        kinds = ["BINARY(16)", "BINARY(255)", "VARBINARY(255)", "VARBINARY(256)", "TINYBLOB", "MEDIUMBLOB"]
        return Column(self.compressed(self.dice.choice(kinds)), value, ["{}"], fits_bytes)

    def shapes(self) -> list[Column]:
        def point() -> str:
            return f"POINT({self.between(-9, 9)}, {self.dice.random()})"

        return [
            Column("POINT", point, ["{}"], fits_bytes),
            Column("GEOMETRY", lambda: f"LINESTRING({point()}, {point()})", ["{}"], fits_bytes),
        ]

    def of_mariadb(self) -> list[Column]:
        def raw(size: int) -> bytes:
            return self.dice.randbytes(size - 1) + self.dice.choice([b"\0", b" ", b"x"])

        def identifier() -> str:
            return f"'{uuid.UUID(bytes=raw(16), version=self.dice.choice([1, 4]))}'"

        unhexed = ["UNHEX(HEX({}))"]
        return [
            Column("UUID", identifier, unhexed, fits_bytes),
            Column("INET6", lambda: f"x'{raw(16).hex()}'", unhexed, fits_bytes),
            Column("INET4", lambda: f"'{'.'.join(map(str, raw(4)))}'", unhexed, fits_bytes),
            Column("JSON", lambda: "JSON_OBJECT('ä', 1.50)", ["{}"], as_text(str)),
        ]

    def of_mysql(self) -> list[Column]:
        vector = Column("VECTOR(2)", lambda: f"STRING_TO_VECTOR('[{self.dice.random()}, 1]')", ["{}"], fits_bytes)
        return [
            *(Column("JSON", lambda: f"JSON_ARRAY({self.document(3)})", ["{}"], fits_json) for _ in range(4)),
            Column("JSON", lambda: f"CAST({self.decimal().value()[1:-1]} AS JSON)", ["{}"], fits_json),
            *([vector] if self.has_vectors else []),
        ]

    def document(self, depth: int) -> str:
        """An expression of any type that MySQL keeps in its JSON."""
        if depth and self.dice.random() < 0.6:
            items = [self.document(depth - 1) for _ in range(self.dice.randint(0, 4))]
            pairs = (f"'{'kä' * self.dice.randint(0, 2)}{number}', {item}" for number, item in enumerate(items))
            return self.dice.choice([f"JSON_ARRAY({', '.join(items)})", f"JSON_OBJECT({', '.join(pairs)})"])

        return self.dice.choice(
            [
                "NULL",
                "TRUE",
                str(self.between(-(2**63), 2**64 - 1)),
                str(self.between(-70_000, 70_000)),
                f"{self.dice.randint(-999, 999)}e-2",
                self.decimal().value()[1:-1],
                f"CAST('{self.day()}' AS DATE)",
                f"CAST('{self.day()} {self.clock(23)}' AS DATETIME(6))",
                f"CAST('{self.dice.choice(['', '-'])}{self.clock(837)}' AS TIME(6))",
                f"x'{self.dice.randbytes(self.dice.choice([0, 3, 57, 130])).hex()}'",
                f"CAST(REPEAT('ab', {self.dice.choice([1, 60])}) AS BINARY)",
                f"REPEAT(_utf8mb4 x'{LETTERS.encode().hex()}', {self.dice.choice([1, 1, 1, 600])})",
            ]
        )
