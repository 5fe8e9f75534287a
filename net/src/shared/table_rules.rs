//! Which rules for tables a migration task may have. A master checks that when it takes the task, and a worker when it runs it.

use serde_json::Value;

/// Checks a migration task of DM's OpenAPI whose target is a directory. Returns the reason to refuse the task if it has a rule
/// that selects, renames or filters tables or events.
#[must_use]
pub fn rule_for_tables(task: &Value) -> Option<String> {
    let is_empty = |it: &Value| match it {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(|it| it.is_null() || it == ""),
        other => other.is_null() || other == "",
    };
    let is_any = |pattern: &Value| is_empty(pattern) || pattern == "*";
    let copies_all = |rule: &Value| {
        is_any(&rule["source"]["schema"]) && is_any(&rule["source"]["table"]) && is_empty(&rule["target"])
    };

    let rules = &task["table_migrate_rule"];
    let field = if !is_empty(rules) && !rules.as_array().is_some_and(|rules| rules.iter().all(copies_all)) {
        "table_migrate_rule"
    } else if !is_empty(&task["binlog_filter_rule"]) {
        "binlog_filter_rule"
    } else {
        return None;
    };
    Some(format!(
        "{field} must be left out beside a path as the target: that gets every change of every table"
    ))
}
