//! Stored columns that are computed from a `TIMESTAMP`. Each writer of the source computes them in its own time zone, and the
//! target in UTC, so their values are checked.

use super::layout::Layout;
use quorate_migration::name::quote;

/// What the check of a row begins with. Its subquery gets a second row, and so fails, if the row has another value.
pub(super) const CHECK: &str = "SET @quorate_zone = (SELECT 1 UNION ALL SELECT 1 FROM ";
/// `ER_SUBQUERY_NO_1_ROW`.
pub(super) const CHECK_FAILED: u16 = 1242;

pub(super) const CAUSE: &str = "a stored column was computed in another time zone than UTC, or by a function that differs \
    between MariaDB and MySQL, and would get another value; to accept that, add table_schema to ignore-checking-items";

/// The places of those columns, each with its expression. `definition` is as a server prints it.
pub(super) fn columns<'a>(definition: &'a str, layout: &Layout) -> Vec<(usize, &'a str)> {
    let timestamps = layout.columns.iter().filter(|column| column.declared.starts_with("timestamp"));
    let mut causes = Vec::from_iter(timestamps.map(|column| quote(&column.name)));
    causes.push("from_unixtime(".to_owned());

    let mut found = Vec::new();
    for (place, column) in layout.columns.iter().enumerate().filter(|(_, column)| column.is_generated) {
        let name = quote(&column.name);
        let end = if column.is_virtual { ") VIRTUAL" } else { ") STORED" };
        let line = definition.lines().find_map(|line| line.strip_prefix(&format!("  {name} ")));
        let expression = line.and_then(|line| line.split_once(" ALWAYS AS (")?.1.split_once(end));

        if let Some((expression, _)) = expression
            && causes.iter().any(|cause| expression.contains(cause))
        {
            causes.push(name);
            found.extend((!column.is_virtual).then_some((place, expression)));
        }
    }
    found
}

/// The condition that a row of the source meets if a session in UTC computes another value. `None`: none can.
pub(super) fn differs(definition: &str, layout: &Layout) -> Option<String> {
    let mut conditions = Vec::new();

    for (place, expression) in columns(definition, layout) {
        let column = &layout.columns[place];
        let declared = column.declared.split(' ').next().unwrap_or_default();

        // The column has rounded the value to its type.
        let value = match declared.split('(').next().unwrap_or_default() {
            "date" | "time" | "datetime" | "decimal" | "float" => {
                format!("CAST(({expression}) AS {declared})")
            }
            name if name.ends_with("int") => format!("ROUND({expression})"),
            _ => format!("({expression})"),
        };
        conditions.push(format!("NOT ({} <=> {value})", quote(&column.name)));
    }
    (!conditions.is_empty()).then(|| conditions.join(" OR "))
}
