//! The columns of a table, from the event that comes before its rows: `Table_map_event` in MySQL's `rows_event.h`.
//!
//! The library's reader is not used. It knows neither MariaDB's compressed columns, nor for which columns MariaDB names a
//! character set.

use super::bytes::{Input, Parsed};
use crate::mysql::Flavor;
use quorate_migration::name::TableName;

/// The kinds of optional metadata that decide a value. The others describe keys and the like.
const SIGNEDNESS: u8 = 1;
const DEFAULT_CHARSET: u8 = 2;
const COLUMN_CHARSET: u8 = 3;
const COLUMN_NAME: u8 = 4;

/// How the values of a column are laid out. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    Integer {
        size: usize,
    },
    Float,
    Double,
    Decimal {
        precision: usize,
        scale: usize,
    },
    Year,
    Date,
    Time {
        decimals: u8,
    },
    DateTime {
        decimals: u8,
    },
    Timestamp {
        decimals: u8,
    },
    /// These three are the formats from before MySQL 5.6.4.
    OldTime,
    OldDateTime,
    OldTimestamp,
    Bit {
        size: usize,
    },
    /// `ENUM` and `SET`.
    Choice {
        size: usize,
    },
    /// `CHAR`, `BINARY`, and MariaDB's `UUID` and `INET`. The log leaves out their padding.
    Fixed {
        size: usize,
    },
    /// `VARCHAR`, `TEXT`, their binary kin and vectors. `prefix` is the size of the length.
    Varying {
        prefix: usize,
        is_compressed: bool,
    },
    Geometry {
        prefix: usize,
    },
    /// MySQL's binary JSON. MariaDB stores JSON as text.
    Json {
        prefix: usize,
    },
}

#[derive(Debug)]
pub(crate) struct Column {
    /// `@` and its number if the log has no names.
    pub(crate) name: String,
    pub(crate) layout: Layout,
    /// `None`: the log does not say.
    pub(super) is_unsigned: Option<bool>,
    /// `None`: the log does not say, or the column has no text.
    pub(crate) collation: Option<usize>,
}

#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) schema: String,
    pub(crate) name: String,
    pub(crate) columns: Vec<Column>,
    /// Whether the log has the names of the columns.
    pub(crate) has_names: bool,
}

impl Layout {
    /// Reads the layout of a column with the type `code`, and consumes that column's part of the metadata.
    fn read(code: u8, metadata: &mut Input<'_>, flavor: Flavor) -> Parsed<Self> {
        let prefix_for = |max_bytes: u64| if max_bytes < 256 { 1 } else { 2 };

        Ok(match code {
            1 => Self::Integer { size: 1 },
            2 => Self::Integer { size: 2 },
            9 => Self::Integer { size: 3 },
            3 => Self::Integer { size: 4 },
            8 => Self::Integer { size: 8 },
            4 => metadata.byte().map(|_| Self::Float)?,
            5 => metadata.byte().map(|_| Self::Double)?,
            246 => Self::Decimal { precision: metadata.byte()?.into(), scale: metadata.byte()?.into() },

            7 | 11 | 12 if flavor == Flavor::MariaDb => {
                return Err("is a time in the format of MariaDB 5.3, whose size the log does not have; \
                            `ALTER TABLE … FORCE` with mysql56_temporal_format=ON converts it"
                    .to_owned());
            }
            7 => Self::OldTimestamp,
            11 => Self::OldTime,
            12 => Self::OldDateTime,
            10 | 14 => Self::Date,
            13 => Self::Year,
            17 => Self::Timestamp { decimals: metadata.byte()? },
            18 => Self::DateTime { decimals: metadata.byte()? },
            19 => Self::Time { decimals: metadata.byte()? },

            16 => {
                let has_odd_bits = metadata.byte()? > 0;
                Self::Bit { size: usize::from(metadata.byte()?) + usize::from(has_odd_bits) }
            }
            254 => Self::read_string(metadata)?,
            15 | 141 => {
                Self::Varying { prefix: prefix_for(metadata.little_endian(2)?), is_compressed: code == 141 }
            }
            252 | 242 | 140 => Self::Varying { prefix: metadata.byte()?.into(), is_compressed: code == 140 },
            255 => Self::Geometry { prefix: metadata.byte()?.into() },
            245 => Self::Json { prefix: metadata.byte()?.into() },
            _ => return Err(format!("has the type {code}, which this worker does not know")),
        })
    }

    /// Reads the metadata of a string column. The first byte is the real type; two of its bits, inverted, are the upper bits of
    /// the size.
    fn read_string(metadata: &mut Input<'_>) -> Parsed<Self> {
        const BORROWED: u8 = 0x30;

        let real = metadata.byte()?;
        let size = usize::from(!real & BORROWED) << 4 | usize::from(metadata.byte()?);

        match real | BORROWED {
            247 | 248 => Ok(Self::Choice { size }),
            254 => Ok(Self::Fixed { size }),
            other => Err(format!("has the type {other}, which this worker does not know")),
        }
    }

    const fn has_sign(self) -> bool {
        matches!(self, Self::Integer { .. } | Self::Float | Self::Double | Self::Decimal { .. } | Self::Year)
    }

    const fn has_collation(self, flavor: Flavor) -> bool {
        matches!(
            (self, flavor),
            (Self::Fixed { .. } | Self::Varying { .. }, _) | (Self::Geometry { .. }, Flavor::MariaDb)
        )
    }
}

impl Table {
    /// Reads only the name of an event's table.
    pub(super) fn name(event: &[u8]) -> Parsed<TableName> {
        let mut input = Input(event);
        let _id_and_flags = input.take(8)?;
        Ok(TableName::new(read_name(&mut input)?, read_name(&mut input)?))
    }

    /// Returns the table's id, and the table if `is_wanted` takes its schema and name. Another may have columns of any type.
    pub(super) fn read(
        event: &[u8],
        flavor: Flavor,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Parsed<(u64, Option<Self>)> {
        let mut input = Input(event);
        let id = input.little_endian(6)?;
        let _flags = input.take(2)?;
        let schema = read_name(&mut input)?;
        let name = read_name(&mut input)?;
        if !is_wanted(&schema, &name) {
            return Ok((id, None));
        }

        let codes = input.packed_string()?;
        let mut metadata = Input(input.packed_string()?);
        let _nullable = input.take(codes.len().div_ceil(8))?;

        let column = |(number, code): (usize, &u8)| {
            let layout = Layout::read(*code, &mut metadata, flavor);
            let layout = layout.map_err(|why| format!("column {} of {schema}.{name} {why}", number + 1))?;
            Ok(Column { name: format!("@{number}"), layout, is_unsigned: None, collation: None })
        };
        let columns = codes.iter().enumerate().map(column).collect::<Parsed<_>>()?;

        let mut table = Self { schema, name, columns, has_names: false };
        while !input.is_empty() {
            let kind = input.byte()?;
            table.describe(kind, Input(input.packed_string()?), flavor)?;
        }
        Ok((id, Some(table)))
    }

    /// Applies one field of the optional metadata to the columns.
    fn describe(&mut self, kind: u8, mut field: Input<'_>, flavor: Flavor) -> Parsed<()> {
        let texts = self.columns.iter_mut().filter(|it| it.layout.has_collation(flavor));

        match kind {
            SIGNEDNESS => {
                let mut numbers = Vec::from_iter(self.columns.iter_mut().filter(|it| it.layout.has_sign()));
                for eight in numbers.chunks_mut(8) {
                    let bits = field.byte()?;
                    for (place, column) in eight.iter_mut().enumerate() {
                        column.is_unsigned = Some(bits & 0x80 >> place != 0);
                    }
                }
            }
            DEFAULT_CHARSET => {
                let mut texts = Vec::from_iter(texts);
                let default = field.packed()?;
                for column in &mut texts {
                    column.collation = Some(default);
                }

                while !field.is_empty() {
                    let column = texts.get_mut(field.packed()?).ok_or("a character set is of no column")?;
                    column.collation = Some(field.packed()?);
                }
            }
            COLUMN_CHARSET => {
                for column in texts {
                    column.collation = Some(field.packed()?);
                }
            }
            COLUMN_NAME => {
                self.has_names = true;
                for column in &mut self.columns {
                    column.name = utf8(field.packed_string()?)?;
                }
            }

            // The other kinds, such as keys, are not needed to read a row.
            _ => return Ok(()),
        }

        if field.is_empty() {
            return Ok(());
        }
        Err(format!("the metadata of kind {kind} does not fit the columns of {}.{}", self.schema, self.name))
    }
}

/// Reads a length byte, the name, and a closing zero.
fn read_name(input: &mut Input<'_>) -> Parsed<String> {
    let name = utf8(input.string(1)?)?;
    input.byte().map(|_| name)
}

fn utf8(name: &[u8]) -> Parsed<String> {
    String::from_utf8(name.to_vec()).map_err(|_| format!("the name \"{}\" is no UTF-8", name.escape_ascii()))
}
