//! Reads a task file of DM: <https://docs.pingcap.com/tidb/stable/task-configuration-file-full>.
//!
//! A key that only tunes DM is named as one without effect. A key without which the target would get other data is refused.

use crate::config::{
    reader::{Field, Keys},
    values::{one_of, parse_number},
};
use pb::TaskMode;
use quorate_migration::{
    gtid::GtidSet,
    limits::{BATCH_TRANSACTIONS, CHUNK_BYTES, LANES},
    name::TableName,
    options::{OnDuplicate, Options, helper_pattern},
    pattern::Pattern,
    rules::{Event, statement_pattern},
    task::{Action, Database, Filter, Instance, META_SCHEMA, Precondition, Route, Selection, Task, Tls},
};
use quorate_proto::v1 as pb;
use quorate_worker::operator::{is_own_variable, is_word};
use std::collections::BTreeMap;

const MYSQL_PORT: u16 = 3306;
/// The options in `extra-args` that do not change which rows are dumped.
const HARMLESS_ARGUMENTS: [&str; 8] = [
    "--statement-size",
    "--consistency",
    "--threads",
    "--rows",
    "--filesize",
    "--no-locks",
    "--no-views",
    "--loglevel",
];

/// What instances refer to by name.
struct Sections {
    selections: BTreeMap<String, Selection>,
    routes: BTreeMap<String, Route>,
    filters: BTreeMap<String, Filter>,
    /// The size of a chunk.
    dumpers: BTreeMap<String, Option<u32>>,
    loaders: BTreeMap<String, Loader>,
    syncers: BTreeMap<String, Syncer>,
}

#[derive(Clone, Copy, Default)]
struct Loader {
    lanes: Option<u32>,
    on_duplicate: OnDuplicate,
}

#[derive(Clone, Copy, Default)]
struct Syncer {
    batch: Option<u32>,
    safe_mode: bool,
}

pub(super) fn task(keys: &Keys<'_>) -> pb::PutTask {
    keys.refuse(
        &["is_sharding", "shard_mode", "strict_optimistic_shard_mode"],
        "the DDL of shards is not coordinated; remove this key, and DDL on a merged table will pause the task",
    );
    keys.refuse(&["column_mappings"], "column mapping is not supported");
    keys.without_effect(&[
        "enable_heartbeat",
        "heartbeat_update_interval",
        "heartbeat_report_interval",
        "clean_dump_file",
        "ansi_quotes",
        "collation_compatible",
        "remove_meta",
        "experimental",
        "validators",
        // Refused where an instance uses it.
        "expression_filter",
    ]);

    let modes = [TaskMode::Incremental, TaskMode::Full, TaskMode::All].map(|mode| (mode.word(), mode));
    let mode = required(&keys.get("task_mode")).parsed(|text| one_of(text, "mode", &modes));
    let (target, password) = required(&keys.get("target_database")).table(database).unwrap_or_default();
    let sections = sections(keys);
    let instances = required(&keys.get("mysql_instances"))
        .list(|field| field.table(|keys| instance(keys, &sections, mode)).unwrap_or_default());

    let ignored_checks = keys.get("ignore_checking_items");
    let task = Task {
        target,
        meta_schema: Some(keys.get("meta_schema").text())
            .filter(|it| !it.is_empty())
            .unwrap_or(META_SCHEMA.into()),
        case_sensitive: keys.get("case_sensitive").flag(),
        time_zone: keys.get("timezone").text(),
        instances: instances
            .iter()
            .map(|(source, instance, _)| (source.name.clone(), instance.clone()))
            .collect(),
        ignored: Precondition::among(&ignored_checks.list(Field::text)),
    };
    if task.ignored.is_empty() {
        ignored_checks.without_effect();
    } else {
        ignored_checks
            .list(|item| Precondition::among(&[item.text()]).is_empty().then(|| item.without_effect()));
    }

    let mut options = online_changes(keys);
    let ignoring = instances.iter().filter(|(.., on_duplicate)| *on_duplicate == OnDuplicate::Ignore);
    options.ignoring_duplicates.extend(ignoring.map(|(source, ..)| source.name.clone()));

    pb::PutTask {
        name: keys.get("name").text(),
        sources: instances.into_iter().map(|(source, ..)| source).collect(),
        mode: mode.into(),
        config: options.to_config(&task),
        password,
        ..pb::PutTask::default()
    }
}

fn online_changes(keys: &Keys<'_>) -> Options {
    // Older files name the tool instead, and DM takes the tables of both for either.
    let has_scheme = keys
        .get("online_ddl_scheme")
        .parsed(|text| one_of(text, "scheme", &[("gh-ost", true), ("pt", true)]));
    let mut options = Options::default();
    options.online_ddl = keys.get("online_ddl").flag() || has_scheme;

    let lists = ["shadow_table_rules", "trash_table_rules"];
    if options.online_ddl {
        let rule = |field: &Field<'_>| field.parsed(|text| helper_pattern(text).map(|_| text.to_owned()));
        [options.shadow_tables, options.trash_tables] = lists.map(|key| keys.get(key).list(rule));
    } else {
        keys.without_effect(&lists);
    }
    options
}

fn required<'a, 'b>(field: &'b Field<'a>) -> &'b Field<'a> {
    if !field.is_text() && !field.is_set() {
        field.fail("this key is required");
    }
    field
}

/// Reads a number that tunes the task. DM writes 0 for its default, and takes more than is of use here.
fn tuning(field: &Field<'_>, most: u32) -> Option<u32> {
    let number = field.parsed(|text| parse_number(text, 0, u32::MAX.into())) as u32;
    Some(number.min(most)).filter(|number| *number > 0)
}

fn pattern(field: &Field<'_>) -> String {
    field.parsed(|text| Pattern::new(text, true).map(|_| text.to_owned()))
}

/// Returns the target, and its password.
fn database(keys: &Keys<'_>) -> (Database, String) {
    keys.without_effect(&["max_allowed_packet"]);

    let variable = |name: &str, field: &Field<'_>| {
        if !is_word(name) {
            field.fail("this is not a valid variable name");
        }
        if is_own_variable(name) {
            field.without_effect();
        }
        let value = field.text();
        (name.to_owned(), one_of(&value, "", &[("true", "1"), ("false", "0")]).map_or(value, str::to_owned))
    };
    let database = Database {
        host: required(&keys.get("host")).text(),
        port: Some(keys.get("port").count(u16::MAX.into()) as u16)
            .filter(|port| *port > 0)
            .unwrap_or(MYSQL_PORT),
        user: required(&keys.get("user")).text(),
        tls: security(&keys.get("security")),
        session: keys.get("session").entries(variable).into_iter().collect(),
    };
    (database, keys.get("password").text())
}

/// Reads the `security` of a source or a target. `None`: it asks for no TLS.
pub(super) fn security(field: &Field<'_>) -> Option<Tls> {
    let read = |keys: &Keys<'_>| {
        let contents = [
            "ssl_ca_bytes",
            "ssl_cert_bytes",
            "ssl_key_bytes",
            "ssl_ca_base64",
            "ssl_cert_base64",
            "ssl_key_base64",
        ];
        keys.refuse(&contents, "inline certificates are not supported; set ssl-ca, ssl-cert or ssl-key to the path of a file on the workers");
        keys.refuse(
            &["cert_allowed_cn"],
            "this key is not supported; the server's certificate must match the host name",
        );

        let tls = Tls {
            ca: keys.get("ssl_ca").text(),
            certificate: keys.get("ssl_cert").text(),
            key: keys.get("ssl_key").text(),
        };
        if tls.certificate.is_empty() != tls.key.is_empty() {
            field.fail("ssl-cert and ssl-key must be given together");
        }
        tls
    };
    field.table(read).filter(|tls| *tls != Tls::default())
}

fn section<T: Default>(field: &Field<'_>, read: fn(&Keys<'_>) -> T) -> BTreeMap<String, T> {
    field
        .entries(|name, field| (name.to_owned(), field.table(read).unwrap_or_default()))
        .into_iter()
        .collect()
}

fn sections(keys: &Keys<'_>) -> Sections {
    let mut selections = section(&keys.get("black_white_list"), selection);
    selections.extend(section(&keys.get("block_allow_list"), selection));

    Sections {
        selections,
        routes: section(&keys.get("routes"), route),
        filters: section(&keys.get("filters"), filter),
        dumpers: section(&keys.get("mydumpers"), dumper),
        loaders: section(&keys.get("loaders"), loader),
        syncers: section(&keys.get("syncers"), syncer),
    }
}

fn selection(keys: &Keys<'_>) -> Selection {
    let part = |field: &Field<'_>| pattern(required(field));
    let table = |field: &Field<'_>| {
        field
            .table(|keys| TableName::new(part(&keys.get("db_name")), part(&keys.get("tbl_name"))))
            .unwrap_or_default()
    };

    Selection {
        do_schemas: keys.get("do_dbs").list(part),
        ignore_schemas: keys.get("ignore_dbs").list(part),
        do_tables: keys.get("do_tables").list(table),
        ignore_tables: keys.get("ignore_tables").list(table),
    }
}

fn patterns(keys: &Keys<'_>) -> TableName {
    TableName::new(pattern(required(&keys.get("schema_pattern"))), pattern(&keys.get("table_pattern")))
}

fn route(keys: &Keys<'_>) -> Route {
    keys.refuse(
        &["extract_table", "extract_schema", "extract_source"],
        "extracting names into columns is not supported",
    );

    let to = TableName::new(required(&keys.get("target_schema")).text(), keys.get("target_table").text());
    Route { from: patterns(keys), to }
}

fn filter(keys: &Keys<'_>) -> Filter {
    let actions = [("do", Action::Do), ("ignore", Action::Ignore), ("error", Action::Error)];
    let event = |field: &Field<'_>| field.parsed(|text| Event::named(text).map(|_| text.to_owned()));
    let statement = |field: &Field<'_>| field.parsed(|text| statement_pattern(text).map(|_| text.to_owned()));

    Filter {
        tables: patterns(keys),
        events: keys.get("events").list(event),
        statements: keys.get("sql_pattern").list(statement),
        action: required(&keys.get("action")).parsed(|text| one_of(&text.to_lowercase(), "action", &actions)),
    }
}

fn dumper(keys: &Keys<'_>) -> Option<u32> {
    keys.without_effect(&["threads", "chunk_filesize", "skip_tz_utc", "mydumper_path", "rows"]);
    keys.refuse(&["where"], "filtering rows by value is not supported");

    let arguments = keys.get("extra_args");
    let text = arguments.text();
    let mut options =
        text.split_whitespace().filter(|word| word.starts_with('-')).flat_map(|it| it.split('=').next());
    match options.find(|option| !HARMLESS_ARGUMENTS.contains(option)) {
        Some(option) => {
            arguments.fail(&format!("{option} is not supported; use block-allow-list to select tables"));
        }
        None => arguments.without_effect(),
    }

    tuning(&keys.get("statement_size"), CHUNK_BYTES.0)
}

fn loader(keys: &Keys<'_>) -> Loader {
    keys.without_effect(&[
        "dir",
        "import_mode",
        "sorting_dir_physical",
        "disk_quota_physical",
        "checksum_physical",
        "on_duplicate_physical",
        "analyze",
        "range_concurrency",
        "compress_kv_pairs",
        "pd_addr",
    ]);

    let [old, new] =
        ["on_duplicate", "on_duplicate_logical"].map(|key| keys.get(key).parsed(OnDuplicate::parse));
    let on_duplicate = if new == OnDuplicate::Error { old } else { new };
    Loader { lanes: tuning(&keys.get("pool_size"), LANES.0), on_duplicate }
}

fn syncer(keys: &Keys<'_>) -> Syncer {
    keys.without_effect(&[
        "worker_count",
        "queue_size",
        "checkpoint_flush_interval",
        "compact",
        "multiple_rows",
        "safe_mode_duration",
        "max_retry",
        "meta_file",
        "auto_fix_gtid",
        "enable_gtid",
        "enable_ansi_quotes",
        "disable_detect",
    ]);

    Syncer {
        batch: tuning(&keys.get("batch"), BATCH_TRANSACTIONS.0),
        safe_mode: keys.get("safe_mode").flag(),
    }
}

/// The entry of a section that a field names.
fn named<T: Clone>(field: &Field<'_>, section: &str, entries: &BTreeMap<String, T>) -> Option<T> {
    field.parsed(|name| {
        entries.get(name).cloned().map(Some).ok_or_else(|| format!("{section} has no `{name}`"))
    })
}

fn instance(keys: &Keys<'_>, sections: &Sections, mode: TaskMode) -> (pb::TaskSource, Instance, OnDuplicate) {
    keys.refuse(&["expression_filters"], "filtering rows by value is not supported");
    keys.refuse(&["column_mapping_rules"], "column mapping is not supported");
    keys.without_effect(&["mydumper_thread", "syncer_thread", "validator_config_name"]);

    let [old_list, list] = ["black_white_list", "block_allow_list"]
        .map(|key| named(&keys.get(key), "block-allow-list", &sections.selections));
    let routes = keys.get("route_rules").list(|field| named(field, "routes", &sections.routes));
    let filters = keys.get("filter_rules").list(|field| named(field, "filters", &sections.filters));

    // As in DM, a named section counts instead of one that is written into the instance.
    let dumper = named(&keys.get("mydumper_config_name"), "mydumpers", &sections.dumpers)
        .or(keys.get("mydumper").table(dumper));
    let loader = named(&keys.get("loader_config_name"), "loaders", &sections.loaders)
        .or(keys.get("loader").table(loader));
    let syncer = named(&keys.get("syncer_config_name"), "syncers", &sections.syncers)
        .or(keys.get("syncer").table(syncer));
    let loader = loader.unwrap_or_default();
    let syncer = syncer.unwrap_or_default();

    let meta = keys.get("meta");
    let (from, start_gtids) = if mode == TaskMode::Incremental {
        meta.table(beginning).unwrap_or_default()
    } else {
        meta.without_effect();
        Default::default()
    };

    let instance = Instance {
        start_gtids,
        selection: list.or(old_list).unwrap_or_default(),
        routes: routes.into_iter().flatten().collect(),
        filters: filters.into_iter().flatten().collect(),
        lanes: tuning(&keys.get("loader_thread"), LANES.0).or(loader.lanes).unwrap_or(LANES.1),
        chunk_bytes: dumper.flatten().unwrap_or(CHUNK_BYTES.1),
        load_replaces: loader.on_duplicate == OnDuplicate::Replace,
        batch: syncer.batch.unwrap_or(BATCH_TRANSACTIONS.1),
        safe_mode: syncer.safe_mode,
    };
    (pb::TaskSource { name: required(&keys.get("source_id")).text(), from }, instance, loader.on_duplicate)
}

/// Reads `meta`. Returns the position as a subtask has it, and the transaction ids.
fn beginning(keys: &Keys<'_>) -> (String, Option<GtidSet>) {
    let log = keys.get("binlog_name").text();
    let offset = keys.get("binlog_pos");
    let gtids: Option<GtidSet> = keys.get("binlog_gtid").parsed(|text| text.parse().map(Some));

    if !log.is_empty() {
        return (format!("{log}:{}", offset.parsed(|text| parse_number(text, 0, u32::MAX.into()))), gtids);
    }
    if offset.is_set() && gtids.is_none() {
        offset.fail("this key requires binlog-name");
    }
    (gtids.clone().map(String::from).unwrap_or_default(), gtids)
}
