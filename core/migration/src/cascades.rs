//! Finds what the foreign keys of a target's table may do to its rows when a statement deletes from other tables.

use crate::{
    error::{Error, Outcome},
    fit::shape_of,
    name::TableName,
    servers::{Servers, Session},
    statement::Shape,
};

/// What a delete from another table may have done to a row.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Losses {
    /// The columns that it may have set to NULL.
    pub nulled: Vec<String>,
    /// Whether a row that is not found, even with NULL in those, can only have been deleted.
    pub explains_absence: bool,
}

async fn shape<S: Servers>(session: &mut S::Session, table: &TableName) -> Outcome<Shape> {
    let shape = session.definition(table).await?.map(|text| shape_of(table, &text));
    Ok(shape.transpose().map_err(Error::Rejected)?.unwrap_or_default())
}

/// Reads the foreign keys of a table of the target, and those of its parents.
///
/// # Errors
/// The target does not answer, or a definition is not understood.
pub async fn losses<S: Servers>(session: &mut S::Session, table: &TableName) -> Outcome<Losses> {
    let keys = shape::<S>(session, table).await?.cascades;
    let explains_absence = keys.iter().any(|key| key.actions[0] == Some("CASCADE"));
    let mut losses = Losses { nulled: Vec::new(), explains_absence };

    for key in keys {
        match key.actions {
            [Some("SET NULL"), _] => losses.nulled.extend(key.columns),
            // A NULL that the parent gets comes down as an update. The log does not say whether that or a delete has happened.
            [_, Some(_)] => {
                let parent = shape::<S>(session, &key.parent).await?;
                let changing = parent.cascades.iter().flat_map(|it| &it.columns);
                let mut passed_on = changing.filter(|name| key.parent_columns.contains(name));
                losses.explains_absence &=
                    !passed_on.any(|name| parent.column(name).is_some_and(|it| it.takes_null));
            }
            _ => {}
        }
    }
    Ok(losses)
}
