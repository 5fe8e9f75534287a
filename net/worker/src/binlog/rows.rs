//! The rows of one event: `Rows_event` in MySQL's `rows_event.h`, and MariaDB's compressed kinds of it.

use super::{
    bytes::{Input, Parsed, inflate},
    event,
    table::Table,
    value::{self, Cell},
};
use serde_json::Value;
use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Insert,
    Update,
    Delete,
}

/// What the type of an event says about its rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Format {
    pub(crate) change: Change,
    /// The second version has more data in its header.
    is_second_version: bool,
    is_compressed: bool,
}

impl Format {
    /// `None`: events of this type have no rows that this worker reads.
    pub(super) const fn of(event_type: u8) -> Option<Self> {
        let (first, is_second_version, is_compressed) = match event_type {
            23..=25 => (23, false, false),
            30..=32 => (30, true, false),
            166..=168 => (166, false, true),
            169..=171 => (169, true, true),
            _ => return None,
        };
        let change = [Change::Insert, Change::Update, Change::Delete][(event_type - first) as usize];
        Some(Self { change, is_second_version, is_compressed })
    }
}

/// Whether an event has the last rows of its statement, of whichever table.
pub(crate) fn ends_statement(event_type: u8, event: &[u8]) -> bool {
    const END_OF_STATEMENT: u8 = 1;

    // The flags follow the table's id.
    let has_rows = Format::of(event_type).is_some() || event_type == event::PARTIAL_UPDATE_ROWS;
    has_rows && event.get(6).is_some_and(|flags| flags & END_OF_STATEMENT != 0)
}

/// The value of each column of a table. `None`: the event leaves it out.
pub(crate) type Image<'a> = Vec<Option<Cell<'a>>>;

/// A rows event whose images are not decoded yet.
pub(crate) struct Rows<'a> {
    pub(super) table_id: u64,
    columns: usize,
    /// For the images before and after a change: a bit for each column that is in them.
    before: Option<Cow<'a, [u8]>>,
    after: Option<Cow<'a, [u8]>>,
    /// Whether the session had `foreign_key_checks` on.
    pub(crate) checks_foreign_keys: bool,
    pub(crate) images: Cow<'a, [u8]>,
}

impl<'a> Rows<'a> {
    pub(super) fn read(event: &'a [u8], format: Format) -> Parsed<Self> {
        const NO_FOREIGN_KEY_CHECKS: u64 = 2;

        let mut input = Input(event);
        let table_id = input.little_endian(6)?;
        let flags = input.little_endian(2)?;
        let checks_foreign_keys = flags & NO_FOREIGN_KEY_CHECKS == 0;
        if format.is_second_version {
            // The length counts its own two bytes. The rest names partitions.
            let length = input.little_endian(2)?;
            input.take(length.saturating_sub(2) as usize)?;
        }

        let columns = input.packed()?;
        let mut bitmap = |is_there: bool| is_there.then(|| input.take(columns.div_ceil(8))).transpose();
        let before = bitmap(format.change != Change::Insert)?.map(Cow::from);
        let after = bitmap(format.change != Change::Delete)?.map(Cow::from);

        let images = if format.is_compressed { inflate(input.0)?.into() } else { input.0.into() };
        Ok(Self { table_id, columns, before, after, checks_foreign_keys, images })
    }

    /// Whether these are updates or deletes.
    pub(crate) const fn has_old_rows(&self) -> bool {
        self.before.is_some()
    }

    /// Keeps the rows beyond their event.
    pub(crate) fn into_owned(self) -> Rows<'static> {
        let own = |bytes: Cow<'_, [u8]>| Cow::from(bytes.into_owned());
        Rows { before: self.before.map(own), after: self.after.map(own), images: own(self.images), ..self }
    }

    /// Reads the next row of `images`: its image before the change, and that after.
    pub(crate) fn next<'b>(&self, table: &Table, input: &mut Input<'b>) -> Parsed<[Option<Image<'b>>; 2]> {
        let Table { schema, name, columns, .. } = table;
        if columns.len() != self.columns {
            return Err(format!("{schema}.{name} has {} columns, and a row {}", columns.len(), self.columns));
        }

        let left = input.0.len();
        let mut read =
            |present: &Option<Cow<'_, [u8]>>| present.as_ref().map(|it| image(table, it, input)).transpose();
        let images = [read(&self.before)?, read(&self.after)?];
        if input.0.len() == left {
            Err(format!("a row of {schema}.{name} has no columns"))
        } else {
            Ok(images)
        }
    }
}

/// Reads one image of a row, which has the columns that are `present`.
fn image<'a>(table: &Table, present: &[u8], input: &mut Input<'a>) -> Parsed<Image<'a>> {
    let count = (0..table.columns.len()).filter(|place| is_set(present, *place)).count();
    let nulls = input.take(count.div_ceil(8))?;

    let mut cells = Vec::with_capacity(table.columns.len());
    let mut read = 0;
    for (place, column) in table.columns.iter().enumerate() {
        if !is_set(present, place) {
            cells.push(None);
            continue;
        }

        let cell =
            if is_set(nulls, read) { Ok(Cell::Ready(Value::Null)) } else { value::read(column, input) };
        cells.push(Some(
            cell.map_err(|why| format!("{}.{}.{}: {why}", table.schema, table.name, column.name))?,
        ));
        read += 1;
    }
    Ok(cells)
}

const fn is_set(bitmap: &[u8], place: usize) -> bool {
    bitmap[place / 8] >> (place % 8) & 1 == 1
}
