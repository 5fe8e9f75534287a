//! The columns and the keys of a table, as its server shows them.

use super::sql;
use mysql_async::{Conn, Row, prelude::Queryable as _};
use quorate_migration::name::{TableName, quote};
use std::{collections::BTreeMap, sync::Arc};

/// `ER_BAD_DB_ERROR` and `ER_NO_SUCH_TABLE`.
const ABSENT: [u16; 2] = [1049, 1146];
/// Engines whose tables take part in transactions.
const TRANSACTIONAL: [&str; 2] = ["InnoDB", "ROCKSDB"];

/// How the values of a column are read and written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An integer, a decimal or a year.
    Number,
    /// `FLOAT` or `DOUBLE`. Their own text is rounded.
    Real,
    /// `ENUM`, whose values are copied by their numbers.
    Enum,
    /// `SET` or `BIT`, likewise.
    Bits,
    /// A type whose text is its value: a time, or MariaDB's `UUID` and `INET`.
    Printed,
    /// MySQL's `JSON`.
    Json,
    /// Text of this character set.
    Text(String),
    /// Bytes, a geometry or a vector.
    Binary,
}

#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// Its type in lower case, such as `decimal(10,2) unsigned`.
    pub(super) declared: String,
    /// Empty unless it has text.
    pub(super) collation: String,
    /// The values of an `ENUM` or a `SET`, as its type lists them. Otherwise empty.
    pub(super) members: String,
    pub(super) is_unsigned: bool,
    pub(super) is_generated: bool,
    /// Whether it is computed whenever it is read.
    pub(super) is_virtual: bool,
    /// `ON UPDATE CURRENT_TIMESTAMP`.
    pub(super) updates_itself: bool,
    is_nullable: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) columns: Vec<Column>,
    /// The keys that identify a row by whole columns, the primary key first. Each has the places of its columns.
    pub(super) keys: Vec<Vec<usize>>,
    /// How many unique keys there are, with those that identify no row.
    pub(super) unique_keys: usize,
    /// Whether MariaDB keeps one of them as a hash, in a hidden column.
    pub(super) has_hashed_key: bool,
}

/// A text in the answer to a `SHOW`; empty for NULL.
pub(super) fn field(row: &Row, name: &str) -> String {
    let bytes = row.get_opt::<Option<Vec<u8>>, _>(name).and_then(Result::ok).flatten();
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

impl Column {
    fn of(row: &Row) -> Self {
        let written = field(row, "Type");
        let members = written.strip_prefix("enum(").or_else(|| written.strip_prefix("set("));
        let declared = written.to_lowercase();
        let collation = field(row, "Collation");
        let charset = collation.split('_').next().unwrap_or_default();
        let extra = field(row, "Extra").to_uppercase();

        let kind = match declared.split(['(', ' ']).next().unwrap_or_default() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "year" => Kind::Number,
            "float" | "double" => Kind::Real,
            "enum" => Kind::Enum,
            "set" | "bit" => Kind::Bits,
            "date" | "time" | "datetime" | "timestamp" | "uuid" | "inet4" | "inet6" => Kind::Printed,
            "json" => Kind::Json,
            _ if sql::is_word(charset) && charset != sql::BINARY => Kind::Text(charset.to_owned()),
            _ => Kind::Binary,
        };
        Self {
            name: field(row, "Field"),
            is_unsigned: kind == Kind::Number && declared.contains("unsigned"),
            kind,
            declared,
            collation,
            members: members.map(|list| list.trim_end_matches(')').to_owned()).unwrap_or_default(),
            is_generated: extra.split([' ', ',']).any(|word| word == "GENERATED"),
            is_virtual: extra.contains("VIRTUAL"),
            updates_itself: extra.contains("ON UPDATE"),
            is_nullable: field(row, "Null") == "YES",
        }
    }

    /// The expression by which a `SELECT` gets the exact value.
    pub(super) fn selected(&self) -> String {
        let name = quote(&self.name);
        match self.kind {
            Kind::Real => format!("{name} + 0e0"),
            Kind::Enum | Kind::Bits => format!("CAST({name} AS UNSIGNED)"),
            Kind::Number | Kind::Printed | Kind::Json | Kind::Text(_) | Kind::Binary => name,
        }
    }

    /// The character set of what [`selected`](Self::selected) gives. `None`: it is a number.
    pub(super) fn charset(&self) -> Option<&str> {
        match &self.kind {
            Kind::Number | Kind::Real | Kind::Enum | Kind::Bits => None,
            Kind::Printed | Kind::Json => Some("utf8mb4"),
            Kind::Text(charset) => Some(charset),
            Kind::Binary => Some(sql::BINARY),
        }
    }
}

impl Layout {
    pub(super) async fn read(connection: &mut Conn, table: &TableName) -> mysql_async::Result<Self> {
        let columns: Vec<Row> = connection.query(format!("SHOW FULL COLUMNS FROM {table}")).await?;
        let parts: Vec<Row> = connection.query(format!("SHOW INDEX FROM {table}")).await?;
        let mut layout = Self {
            columns: columns.iter().map(Column::of).collect(),
            keys: Vec::new(),
            unique_keys: 0,
            has_hashed_key: parts.iter().any(|part| field(part, "Index_type") == "HASH"),
        };

        // A part without a place spoils its key: a prefix, an expression, or a column that may be NULL or is computed.
        let mut keys = BTreeMap::<_, Vec<Option<usize>>>::new();
        for part in parts.iter().filter(|part| field(part, "Non_unique") == "0") {
            let name = field(part, "Key_name");
            let is_ordered = field(part, "Sub_part").is_empty() && field(part, "Index_type") != "HASH";
            let is_plain =
                |place: &usize| !layout.columns[*place].is_nullable && !layout.columns[*place].is_generated;

            let place = layout.place(&field(part, "Column_name")).filter(is_plain).filter(|_| is_ordered);
            keys.entry((name != "PRIMARY", name)).or_default().push(place);
        }
        layout.unique_keys = keys.len();
        layout.keys = keys.into_values().filter_map(|places| places.into_iter().collect()).collect();
        Ok(layout)
    }

    /// The place of a column. Case does not count in its name.
    pub(super) fn place(&self, name: &str) -> Option<usize> {
        let exact = self.columns.iter().position(|column| column.name == name);
        exact.or_else(|| {
            self.columns.iter().position(|column| column.name.to_lowercase() == name.to_lowercase())
        })
    }

    /// The columns of the first key; none if there is no key.
    pub(super) fn key(&self) -> Vec<&Column> {
        self.keys.first().into_iter().flatten().map(|place| &self.columns[*place]).collect()
    }

    /// The character sets of the columns that have text.
    pub(super) fn charsets(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter(|column| matches!(column.kind, Kind::Text(_))).filter_map(Column::charset)
    }

    pub(super) fn has_generated(&self) -> bool {
        self.columns.iter().any(|column| column.is_generated)
    }

    /// The stored columns of text, if the table has other columns whose warnings are expected.
    pub(super) fn watched_texts(&self) -> Option<Arc<[String]>> {
        self.columns.iter().find(|column| column.is_generated || column.kind == Kind::Enum)?;
        let texts = self.columns.iter().filter(|it| !it.is_generated && matches!(it.kind, Kind::Text(_)));
        Some(Arc::from_iter(texts.map(|column| column.name.clone()))).filter(|names| !names.is_empty())
    }

    /// The columns that have values of their own.
    pub(super) fn stored(&self) -> Vec<&Column> {
        self.columns.iter().filter(|column| !column.is_generated).collect()
    }
}

/// What `SHOW CREATE` prints for a table or a schema. `None`: there is none.
pub(super) async fn definition(
    connection: &mut Conn,
    name: &TableName,
) -> mysql_async::Result<Option<Vec<u8>>> {
    let kind = if name.is_schema() { "DATABASE" } else { "TABLE" };
    let row = match connection.query_first::<Row, _>(format!("SHOW CREATE {kind} {name}")).await {
        Err(mysql_async::Error::Server(error)) if ABSENT.contains(&error.code) => None,
        row => row?,
    };

    Ok(row.and_then(|row| row.get_opt(1)?.ok()))
}

/// The next value of `AUTO_INCREMENT` in a definition, unless that is the first.
pub(super) fn counter(definition: &str) -> Option<u64> {
    let (_, options) = definition.split_once("\n) ENGINE=")?;
    let mut before_texts = options.split(' ').take_while(|word| !word.contains(['\'', '\n']));
    before_texts.find_map(|word| word.strip_prefix("AUTO_INCREMENT="))?.parse().ok()
}

/// A definition without the `AUTO_INCREMENT=` among its options, which changes with the rows.
pub(super) fn without_counter(definition: &str) -> String {
    let Some((columns, options)) = definition.split_once("\n) ENGINE=") else { return definition.to_owned() };

    let mut words = Vec::from_iter(options.split(' '));
    let mut before_texts = words.iter().take_while(|word| !word.contains(['\'', '\n']));
    if let Some(place) = before_texts.position(|word| word.starts_with("AUTO_INCREMENT=")) {
        words.remove(place);
    }
    format!("{columns}\n) ENGINE={}", words.join(" "))
}

/// What a server's `information_schema` says about a table.
#[derive(Clone, Debug)]
pub(super) struct Status {
    pub(super) name: TableName,
    pub(super) is_view: bool,
    pub(super) created: String,
    /// An estimate.
    pub(super) rows: u64,
    /// Why the table can be neither read nor written as of one position.
    pub(super) obstacle: Option<String>,
}

/// The status of a table, or of each in a schema.
pub(super) async fn statuses(connection: &mut Conn, name: &TableName) -> mysql_async::Result<Vec<Status>> {
    let mut query = format!(
        "SELECT TABLE_SCHEMA AS s, TABLE_NAME AS t, TABLE_TYPE AS kind, ENGINE AS engine, CREATE_TIME AS created, \
         TABLE_ROWS AS estimate FROM information_schema.TABLES WHERE TABLE_SCHEMA = {}",
        sql::text(&name.schema)
    );
    if !name.is_schema() {
        query += &format!(" AND TABLE_NAME = {}", sql::text(&name.table));
    }

    let status = |row: Row| {
        let kind = field(&row, "kind");
        let engine = field(&row, "engine");
        let obstacle = if kind != "BASE TABLE" {
            Some(format!("it is of the type {kind}, and no plain table"))
        } else {
            let is_transactional = TRANSACTIONAL.iter().any(|it| it.eq_ignore_ascii_case(&engine));
            (!is_transactional)
                .then(|| format!("its engine is {engine}, which has no transactions; use InnoDB"))
        };

        Status {
            name: TableName::new(field(&row, "s"), field(&row, "t")),
            is_view: kind.ends_with("VIEW"),
            created: field(&row, "created"),
            rows: field(&row, "estimate").parse().unwrap_or(0),
            obstacle,
        }
    };
    Ok(connection.query::<Row, _>(query).await?.into_iter().map(status).collect())
}
