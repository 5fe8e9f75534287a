//! Compares the cost of each kind of load with the committed table. `QUORATE_GOLDEN=write` records lower costs. A higher
//! cost must be entered by hand, so that a regression cannot be recorded unnoticed.

use quorate_sim::cost::{Cost, SCENARIOS};
use std::{collections::BTreeMap, fmt::Write};

fn count(step: &mut dyn FnMut()) -> u64 {
    allocation_counter::measure(step).count_total
}

/// The total of each row, by its scenario and its name.
fn totals(table: &str) -> BTreeMap<String, u64> {
    let mut totals = BTreeMap::new();
    for block in table.split("\n\n").skip(1) {
        let mut rows = block.lines().map(|line| {
            let words = Vec::from_iter(line.split_whitespace());
            let [name @ .., all, _each] = &words[..] else { panic!("`{line}` is not a row") };
            (name.join(" "), *all)
        });
        let (scenario, _) = rows.next().expect("a block has a heading");
        totals.extend(rows.map(|(name, all)| (format!("{scenario}: {name}"), all.parse().expect("a count"))));
    }
    totals
}

fn increases(old: &str, new: &str) -> Vec<String> {
    let old = totals(old);
    let increase = |(row, now): (String, u64)| {
        old.get(&row).filter(|before| now > **before).map(|before| format!("{row}: {before} -> {now}"))
    };
    totals(new).into_iter().filter_map(increase).collect()
}

#[test]
fn only_a_higher_total_is_an_increase() {
    let table = |syncs, bytes| {
        format!("Costs.\n\nput, 1 client  all  each\n  syncs  {syncs}  1.0\n  log bytes  {bytes}  1.0\n")
    };

    assert_eq!(increases(&table(9, 9), &table(8, 10)), ["put, 1 client: log bytes: 9 -> 10"]);
}

#[test]
fn a_command_costs_what_the_table_says() {
    let mut table = "What one operation costs, and all of a run, without faults.\n".to_owned();
    for scenario in SCENARIOS {
        let (outcome, cost) = scenario.run(count);
        assert_eq!(outcome.violation, None, "{}", scenario.name);
        let _ = writeln!(table, "\n{:<24}{:>10}{:>12}", scenario.name, "all", "each");
        table += &Cost::table(&cost, scenario.operations());
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/golden/costs.txt");
    let golden = std::fs::read_to_string(path).unwrap();
    println!("{table}");

    let increases = increases(&golden, &table);
    assert!(
        increases.is_empty(),
        "these costs have risen; if that is intended, edit {path} and name them in the commit: {increases:#?}"
    );
    if std::env::var("QUORATE_GOLDEN").as_deref() == Ok("write") {
        return std::fs::write(path, &table).unwrap();
    }
    assert_eq!(golden, table, "to record this: QUORATE_GOLDEN=write cargo test -p quorate-sim --test costs");
}
