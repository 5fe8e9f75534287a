"""Random families of tables with foreign keys, and statements that change several of them at once."""

import random

from trials import Trial

TABLES, ROWS, STATEMENTS = 4, 6, 60
# A duplicate key, a foreign key in the way, a cascade that is too deep, a row that a cascade has taken away, and a
# new key in a table that the statement names twice.
REFUSALS = "ERROR (1062|1451|1452|1761|1762|3008|1032|1020|1706)"


class Family:
    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        # The first table may be its own parent.
        self.parents = [dice.choice([0, None]), *(dice.randrange(number) for number in range(1, TABLES))]

    def create(self, number: int) -> str:
        keys = ["PRIMARY KEY (id)", "UNIQUE KEY (id)"]
        if number not in self.parents:
            keys += ["KEY (id)", "PRIMARY KEY (up, id)"]
        parts = [self.dice.choice(keys)]

        if (parent := self.parents[number]) is not None:
            actions = ["CASCADE"] if "up" in parts[0] else ["CASCADE", "CASCADE", "SET NULL"]
            delete, update = self.dice.choices(actions, k=2)
            parts.append(f"FOREIGN KEY (up) REFERENCES t{parent} (id) ON DELETE {delete} ON UPDATE {update}")
        if number and self.dice.random() < 0.3:
            parts.append(f"FOREIGN KEY (v) REFERENCES t0 (id) ON DELETE {self.dice.choice(['CASCADE', 'SET NULL'])}")

        table = f"CREATE TABLE t{number} (id INT, up INT, v INT, {', '.join(parts)});\n"
        trigger = f"CREATE TRIGGER g{number} AFTER DELETE ON t{number} FOR EACH ROW INSERT audit VALUES (OLD.id);\n"
        return table + self.dice.choice(["", "", trigger])

    def fill(self, number: int) -> str:
        def up(key: int) -> object:
            return self.dice.randrange(ROWS) if number else self.dice.choice(["NULL", *range(key)])

        rows = (f"({key}, {up(key)}, {key})" for key in self.dice.choices(range(ROWS), k=3))
        return f"INSERT IGNORE t{number} VALUES {', '.join(rows)};\n"

    def change(self) -> str:
        """Joins a table with some of its ancestors. The order of the join decides that of the log."""
        dice = self.dice
        line = [dice.randrange(TABLES)]
        for _ in range(dice.randint(1, 2)):
            line.append(self.parents[line[-1]] or 0)

        places = dice.sample(range(len(line)), len(line))
        tables = dice.choice([" JOIN ", " STRAIGHT_JOIN "]).join(f"t{line[place]} a{place}" for place in places)
        conditions = [f"a{place}.up = a{place + 1}.id" for place in range(len(line) - 1)]
        conditions += [
            f"a{place}.id {dice.choice('==>')} {dice.randrange(ROWS)}" for place in places[: dice.randint(1, 2)]
        ]
        where = " AND ".join(conditions)

        changed = [f"a{place}" for place in dice.sample(places, dice.randint(2, len(places)))]
        if dice.random() < 0.5:
            return f"DELETE {', '.join(changed)} FROM {tables} WHERE {where};\n"

        columns = (f"{alias}.{dice.choice(['id', 'id', 'up', 'v'])}" for alias in changed)
        values = (f"{column} = ({column} + {dice.randint(1, ROWS)}) % {ROWS + 3}" for column in columns)
        return f"UPDATE {tables} SET {', '.join(values)} WHERE {where};\n"

    def fill_all(self) -> str:
        return "".join(map(self.fill, range(TABLES)))


def trial(seed: int) -> Trial:
    family = Family(random.Random(seed))
    loaded = "CREATE TABLE audit (id INT);\n" + "".join(map(family.create, range(TABLES))) + family.fill_all()
    synced = "".join(family.fill_all() + family.change() for _ in range(STATEMENTS))
    return Trial(f"seed {seed}", loaded, synced, refusals=REFUSALS)
