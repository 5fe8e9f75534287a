//! Reads a task of DM's OpenAPI: the schema `Task` of `dm/openapi/spec/dm.yaml` in TiFlow.

use crate::{
    limits::{BATCH_TRANSACTIONS, LANES},
    name::TableName,
    options::{OnDuplicate, Options},
    rules::Rules,
    task::{Action, Database, Filter, Instance, META_SCHEMA, Precondition, Route, Task, Tls, is_pem},
};
use core::slice;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The fields of an object that no type below names.
type Others = BTreeMap<String, Value>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Whole {
    meta_schema: String,
    timezone: String,
    on_duplicate: String,
    enhance_online_schema_change: bool,
    ignore_checking_items: Vec<String>,
    target_config: Target,
    binlog_filter_rule: BTreeMap<String, FilterRule>,
    table_migrate_rule: Vec<TableRule>,
    source_config: Sources,
    #[serde(flatten)]
    others: Others,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    host: String,
    port: u16,
    user: String,
    security: Value,
    #[serde(flatten)]
    others: Others,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Security {
    ssl_ca_content: String,
    ssl_cert_content: String,
    ssl_key_content: String,
    cert_allowed_cn: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct FilterRule {
    ignore_event: Vec<String>,
    ignore_sql: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct TableRule {
    source: Tables,
    target: Tables,
    binlog_filter_rule: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Tables {
    source_name: String,
    schema: String,
    table: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Sources {
    full_migrate_conf: LoadSettings,
    incr_migrate_conf: SyncSettings,
    source_conf: Vec<Source>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LoadSettings {
    import_threads: Option<u32>,
    on_duplicate_logical: String,
    #[serde(flatten)]
    others: Others,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SyncSettings {
    repl_batch: Option<u32>,
    safe_mode: bool,
    #[serde(flatten)]
    others: Others,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Source {
    source_name: String,
    binlog_name: String,
    binlog_pos: u64,
    binlog_gtid: String,
}

/// Fields that the masters read, and Quorate's own.
const READ_ELSEWHERE: [&str; 4] = ["name", "task_mode", "password", "skip"];
/// Fields that tune what Quorate does not have, and change no data.
const WITHOUT_EFFECT: [&str; 15] = [
    "session",
    "export_threads",
    "data_dir",
    "consistency",
    "import_mode",
    "sorting_dir",
    "disk_quota",
    "checksum",
    "analyze",
    "range_concurrency",
    "compress-kv-pairs",
    "pd_addr",
    "on_duplicate_physical",
    "security",
    "repl_threads",
];

/// A null field is one that is not there.
fn without_nulls(mut value: Value) -> Value {
    match &mut value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(|field| *field = without_nulls(field.take()));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| *item = without_nulls(item.take())),
        _ => {}
    }
    value
}

/// Reads the `security` of a source or a target. `None`: it asks for no TLS.
///
/// # Errors
/// Names the field that is wrong, or that asks for what is not supported.
pub fn security(json: &Value) -> Result<Option<Tls>, String> {
    let security = Option::<Security>::deserialize(without_nulls(json.clone()));
    let Security { ssl_ca_content: ca, ssl_cert_content, ssl_key_content, cert_allowed_cn } =
        security.map_err(|error| format!("security: {error}"))?.unwrap_or_default();

    // All who may list sources could read a key.
    if !ssl_cert_content.is_empty() || !ssl_key_content.is_empty() || ca.contains("PRIVATE KEY") {
        return Err(
            "security must have no key and no ssl_cert_content: the masters keep no keys. The command line \
            takes `ssl-cert` and `ssl-key`, which name files on the workers"
                .to_owned(),
        );
    }
    if !cert_allowed_cn.is_empty() {
        return Err("cert_allowed_cn must be left out: the certificate must be for the host".to_owned());
    }
    if !ca.is_empty() && !is_pem(&ca) {
        return Err("ssl_ca_content must be certificates in PEM".to_owned());
    }

    Ok((!ca.is_empty()).then(|| Tls { ca, ..Tls::default() }))
}

/// Reads a task whose target is a database. Also returns a note for each field that has no effect.
///
/// # Errors
/// Names the field that is wrong, or that asks for what is not supported.
pub fn read(json: &Value) -> Result<(Task, Vec<String>), String> {
    let whole = Whole::read(json)?;
    let Sources { full_migrate_conf: load, incr_migrate_conf: sync, source_conf: sources } =
        &whole.source_config;
    let Target { host, port, user, security: tls, others } = &whole.target_config;

    let mut notes = Vec::new();
    let others = [&whole.others, others, &load.others, &sync.others].into_iter().flatten();
    for (field, _) in others.filter(|(_, value)| **value != false && *value != "") {
        if WITHOUT_EFFECT.contains(&field.as_str()) {
            notes.push(format!("{field} has no effect"));
        } else if !READ_ELSEWHERE.contains(&field.as_str()) {
            return Err(format!("{field} must be left out: it is not supported"));
        }
    }
    let unchecked =
        whole.ignore_checking_items.iter().filter(|it| Precondition::among(slice::from_ref(it)).is_empty());
    notes.extend(unchecked.map(|item| format!("ignore_checking_items: {item:?} has no effect")));

    if host.is_empty() || user.is_empty() || *port == 0 {
        return Err("target_config must have a host, a port and a user".to_owned());
    }

    let mut task = Task {
        target: Database {
            host: host.clone(),
            port: *port,
            user: user.clone(),
            tls: security(tls)?,
            ..Database::default()
        },
        meta_schema: if whole.meta_schema.is_empty() { META_SCHEMA } else { &whole.meta_schema }.to_owned(),
        time_zone: whole.timezone.clone(),
        ignored: Precondition::among(&whole.ignore_checking_items),
        ..Task::default()
    };
    let is_known = |rule: &&TableRule| sources.iter().any(|it| it.source_name == rule.source.source_name);
    if let Some(rule) = whole.table_migrate_rule.iter().find(|rule| !is_known(rule)) {
        return Err(format!(
            "table_migrate_rule names the source {:?}, which source_conf lacks",
            rule.source.source_name
        ));
    }

    for source in sources {
        let instance = instance(&whole, source)?;
        Rules::new(&task, &instance)?;
        task.instances.insert(source.source_name.clone(), instance);
    }
    Ok((task, notes))
}

/// Reads the options of such a task.
///
/// # Errors
/// As [`read`].
pub fn options(json: &Value) -> Result<Options, String> {
    let whole = Whole::read(json)?;
    let mut options = Options { online_ddl: whole.enhance_online_schema_change, ..Options::default() };

    if whole.on_duplicate()? == OnDuplicate::Ignore {
        options
            .ignoring_duplicates
            .extend(whole.source_config.source_conf.into_iter().map(|source| source.source_name));
    }
    Ok(options)
}

impl Whole {
    fn read(json: &Value) -> Result<Self, String> {
        Self::deserialize(without_nulls(json.clone())).map_err(|error| format!("task: {error}"))
    }

    fn on_duplicate(&self) -> Result<OnDuplicate, String> {
        let of_load = &self.source_config.full_migrate_conf.on_duplicate_logical;
        let text = if of_load.is_empty() { &self.on_duplicate } else { of_load };
        OnDuplicate::parse(text).map_err(|why| format!("on_duplicate: {why}"))
    }
}

fn instance(whole: &Whole, source: &Source) -> Result<Instance, String> {
    let Sources { full_migrate_conf: load, incr_migrate_conf: sync, .. } = &whole.source_config;
    let gtids = Some(&source.binlog_gtid).filter(|text| !text.is_empty()).map(|text| text.parse());

    let mut instance = Instance {
        start_gtids: gtids.transpose().map_err(|why| format!("binlog_gtid: {why}"))?,
        lanes: load.import_threads.map_or(LANES.1, |lanes| lanes.clamp(1, LANES.0)),
        load_replaces: whole.on_duplicate()? == OnDuplicate::Replace,
        batch: sync.repl_batch.map_or(BATCH_TRANSACTIONS.1, |batch| batch.clamp(1, BATCH_TRANSACTIONS.0)),
        safe_mode: sync.safe_mode,
        ..Instance::default()
    };

    for rule in whole.table_migrate_rule.iter().filter(|rule| rule.source.source_name == source.source_name) {
        let from = TableName::new(&rule.source.schema, &rule.source.table);
        let to = TableName::new(&rule.target.schema, &rule.target.table);
        instance.selection.do_schemas.push(from.schema.clone());
        instance.selection.do_tables.push(from.clone());
        if to != TableName::default() {
            instance.routes.push(Route { from: from.clone(), to });
        }

        for name in &rule.binlog_filter_rule {
            let filter = whole
                .binlog_filter_rule
                .get(name)
                .ok_or_else(|| format!("binlog_filter_rule has no {name:?}"))?;
            instance.filters.push(Filter {
                tables: from.clone(),
                events: filter.ignore_event.clone(),
                statements: filter.ignore_sql.clone(),
                action: Action::Ignore,
            });
        }
    }
    Ok(instance)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn task() -> Value {
        json!({
            "name": "t", "task_mode": "all", "shard_mode": null, "enhance_online_schema_change": true,
            "target_config": { "host": "h", "port": 4000, "user": "u", "password": "******" },
            "binlog_filter_rule": { "keep": { "ignore_event": ["delete"] } },
            "table_migrate_rule": [
                { "source": { "source_name": "a", "schema": "s", "table": "t*" }, "target": { "table": "t" }, "binlog_filter_rule": ["keep"] },
                { "source": { "source_name": "a", "schema": "whole", "table": "" } },
            ],
            "source_config": { "source_conf": [{ "source_name": "a" }] },
        })
    }

    #[test]
    fn a_check_that_is_unknown_here_is_named() {
        let mut json = task();
        json["ignore_checking_items"] = json!(["table_schema", "target_emty"]);

        let (_, notes) = read(&json).unwrap();
        assert_eq!(notes, ["ignore_checking_items: \"target_emty\" has no effect"]);
    }

    #[test]
    fn each_rule_selects_routes_and_filters_its_tables() {
        let (task, notes) = read(&task()).unwrap();
        let rules = Rules::new(&task, &task.instances["a"]).unwrap();
        let shard = TableName::new("s", "t1");

        assert!(notes.is_empty() && options(&self::task()).unwrap().online_ddl);
        assert!(rules.selects(&TableName::new("whole", "x")) && !rules.selects(&TableName::new("s", "x")));
        assert!(rules.selects(&shard) && rules.lets_differ(&shard));
        assert_eq!(rules.route(&shard), Ok(TableName::new("s", "t")));
    }

    #[test]
    fn an_authority_is_taken_and_no_key() {
        let ca = "-----BEGIN CERTIFICATE-----";
        let mut task = task();
        task["target_config"]["security"] =
            json!({ "ssl_ca_content": ca, "ssl_key_content": "", "cert_allowed_cn": null });
        assert_eq!(read(&task).unwrap().0.target.tls.unwrap().ca, ca);
        assert_eq!(security(&json!({ "ssl_ca_content": "" })), Ok(None));

        for (field, value) in [
            ("ssl_key_content", "secret"),
            ("ssl_key", "secret"),
            ("ssl_ca_content", "/etc/ca.pem"),
            ("ssl_ca_content", &format!("{ca} -----BEGIN PRIVATE KEY-----")),
        ] {
            assert!(security(&json!({ field: value })).is_err(), "{field}: {value}");
        }
    }

    #[test]
    fn what_would_change_the_data_is_refused_by_name() {
        for (field, value) in [("shard_mode", "optimistic"), ("on_duplicate", "merge"), ("rules", "x")] {
            let mut task = task();
            task[field] = value.into();
            assert!(read(&task).unwrap_err().contains(field), "{field}");
        }
    }
}
