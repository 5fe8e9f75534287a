//! Compares the tables of a target with those of its sources, as of one [moment]. Both may be written to meanwhile.

mod chunks;
mod comparison;
mod moment;
mod report;

pub use report::{TableReport, Verdict};

use super::{
    Target,
    layout::{self, Layout},
    source::Described,
};
use crate::mysql::Server;
use comparison::{Comparison, Side};
use moment::{Frozen, Moment};
use quorate_migration::{
    error::{Error, Outcome},
    name::TableName,
};
use report::Excuses;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How often a table is compared that is defined anew meanwhile, or whose moment was missed.
const ROUNDS: u32 = 5;

/// The tables that go into one table of the target.
#[derive(Default)]
struct Origins {
    sides: Vec<Side>,
    excuses: Excuses,
    /// Why they may have other transactions than the target.
    doubt: Option<String>,
    /// Why one of them cannot be described. MySQL refuses that during an `ALTER`.
    error: Option<Error>,
}

/// Compares all tables of a task. Each of its sources comes with its target.
///
/// # Errors
/// A server cannot be reached, or refuses a query.
pub async fn verify(subtasks: &[(Server, Arc<Target>)]) -> Outcome<Vec<TableReport>> {
    let mut reports = BTreeMap::new();

    for round in (1..=ROUNDS).take_while(|_| !subtasks.is_empty()) {
        let mut moment = Moment::take(subtasks).await?;
        if moment.is_missed && round < ROUNDS {
            continue;
        }

        for Frozen { source, target, .. } in &mut moment.sources {
            for unseen in source.unseen(target).await? {
                reports.insert(unseen.name.clone(), TableReport::undecided(&unseen.name, unseen.why));
            }
        }

        let mut tables = list(&mut moment).await?;
        tables.retain(|name, _| !reports.contains_key(name));
        let settled = BTreeSet::from_iter(reports.keys().cloned());
        for (name, origins) in tables {
            moment.release_tables().await?;
            let report = compare(&mut moment, &name, origins).await;
            reports.insert(
                name.clone(),
                report.unwrap_or_else(|error| TableReport::undecided(&name, error.to_string())),
            );
        }

        let redefined = &redefined(&mut moment).await? - &settled;
        if redefined.is_empty() {
            break;
        }
        for name in redefined {
            if round < ROUNDS {
                reports.remove(&name);
            } else {
                reports.insert(
                    name.clone(),
                    TableReport::undecided(&name, "it is defined anew all the time".to_owned()),
                );
            }
        }
    }
    Ok(reports.into_values().collect())
}

/// The tables of all sources, by their names in the target.
async fn list(moment: &mut Moment) -> Outcome<BTreeMap<TableName, Origins>> {
    let mut tables = BTreeMap::<TableName, Origins>::new();

    for (server, Frozen { source, target, doubt, .. }) in moment.sources.iter_mut().enumerate() {
        for status in source.statuses(&target.rules).await?.1.into_iter().filter(|status| !status.is_view) {
            let name = target.rules.route(&status.name)?;
            // The table was dropped after it was listed.
            let Some(described) = source.table(status).await.transpose() else { continue };

            let origins = tables.entry(name).or_default();
            let Described { table, layout, .. } = match described {
                Ok(described) => described,
                Err(error) => {
                    origins.error = Some(error);
                    continue;
                }
            };
            origins.excuses.add(&target.rules, &table.name, &table.cascade_parents);
            origins.doubt = origins.doubt.take().or_else(|| doubt.clone());
            origins.sides.push(Side { server, name: table.name, layout });
        }
    }
    Ok(tables)
}

/// The tables of the target whose sources were defined anew since the moment. A snapshot does not keep definitions and names.
async fn redefined(moment: &mut Moment) -> Outcome<BTreeSet<TableName>> {
    let mut tables = BTreeSet::new();

    for Frozen { source, target, position, .. } in &mut moment.sources {
        for statement in source.history(&target.rules, position).await?.statements() {
            for name in statement.subjects().into_iter().filter(|name| target.rules.selects(name)) {
                tables.insert(target.rules.route(name)?);
            }
        }
    }
    Ok(tables)
}

async fn compare(moment: &mut Moment, name: &TableName, origins: Origins) -> Outcome<TableReport> {
    origins.error.map_or(Ok(()), Err)?;

    let mut report = TableReport { table: name.to_string(), ..TableReport::default() };
    let server = moment.sources.len();
    let (endpoint, connection) = moment.server(server);

    if layout::definition(connection, name).await.map_err(|error| endpoint.failed(&error))?.is_none() {
        report.differences.push("the target has no such table".to_owned());
    } else {
        let layout = Layout::read(connection, name).await.map_err(|error| endpoint.failed(&error))?;
        let copy = Side { server, name: name.clone(), layout };

        match Comparison::all(&origins.sides, &copy) {
            Err(lack) => report.differences.push(lack),
            Ok(comparisons) => {
                for comparison in comparisons {
                    // A later comparison would name the same rows again.
                    if report.differences.is_empty() {
                        chunks::compare(moment, &comparison, origins.excuses, &mut report).await?;
                    }
                }
            }
        }
    }

    report.doubt = origins.doubt.filter(|_| report.verdict() != Verdict::Equal);
    report.was_behind = report.doubt.is_some();
    Ok(report)
}
