//! The coordinator of a vector database: its catalog of collections and segments, its processes with their ticks, and the
//! timestamps, ids, tenants, settings and feeds that they share.

mod channels;
mod collection;
mod commands;
mod configuration;
mod definition;
mod describe;
mod feeds;
mod ids;
mod participants;
mod partition;
mod permissions;
mod places;
mod profiles;
mod query;
mod report;
mod segment;
mod states;
mod statistics;
mod table;
mod tenants;
mod ticks;
mod timestamps;

pub(crate) use participants::removed as participant_removed;
pub(super) use table::{Segment, Statistics};
pub(super) use timestamps::TimestampBound;

use super::{
    RecordId,
    feature::{Feature, Handled, QueryOutcome, Restore, RestoreStep, Timers, not_mine},
    rights::{Rights, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::{LogCommand, Purpose},
    level::{RECONCILER_LEVEL, TICKS_LEVEL, TIMESTAMPS_LEVEL, V2_LEVEL},
    query::Query,
    refuse::precondition,
    types::{ClusterTime, ParticipantId, Timestamp},
};
use pb::lease::Holder;
use quorate_proto::{
    v1 as pb,
    v2::{self, catalog_answer::Answer},
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    /// Collections, partitions and segments.
    pub(crate) catalog: table::Table,
    /// Proxies, writers and query nodes.
    pub(crate) participants: participants::Table,
    /// The owners of channels.
    pub(crate) channels: channels::Table,
    /// The segments of query nodes.
    pub(crate) places: places::Table,
    /// What query nodes and proxies have said about themselves.
    pub(crate) profiles: profiles::Table,
    /// What an operator has set; see [`tick_settings`](Self::tick_settings).
    set_ticks: v2::TickSettings,
    pub(crate) tenants: tenants::Table,
    /// The settings that the participants share.
    pub(crate) configuration: configuration::Table,
    /// The messages that feeds keep.
    pub(crate) feeds: feeds::Table,
    /// The next id for clients.
    pub(crate) ids: pb::IdBound,
    /// The bound of the timestamps that were given out.
    pub(crate) timestamps: TimestampBound,
}

/// An entry as this feature's rules see it.
pub(crate) type Txn<'a> = ApplyTxn<'a, &'a mut Tables>;

impl Feature for Tables {
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled {
        let txn = &mut txn.with(self);

        match command {
            LogCommand::Catalog { request, at } => {
                return Handled::Answered(commands::change(txn, *request, at));
            }
            LogCommand::CatalogV2 { request, at } => {
                return Handled::Answered(commands::change_v2(txn, &request, at));
            }
            LogCommand::CleanCatalog => collection::clean(txn),
            LogCommand::RaiseTimestampBound { until_ms } => timestamps::raise(txn, until_ms),
            LogCommand::PublishTicks { proxies, writers } => {
                timestamps::cover(txn, Timestamp(proxies));
                ticks::publish(txn, proxies, writers);
            }
            LogCommand::TendCatalog => {
                channels::balance(txn);
                statistics::forget_departed(txn);
            }
            LogCommand::PlaceSegments if txn.level() >= RECONCILER_LEVEL => places::reconcile(txn),
            LogCommand::PlaceSegments => places::search(txn),
            other => not_mine(&other),
        }
        Handled::Done
    }

    fn query(
        &self,
        view: &View<'_>,
        _: &Rights<'_>,
        _: ClusterTime,
        query: Query<'_>,
        tail: &mut v2::ReplyTail,
    ) -> Option<QueryOutcome> {
        let outcome = match query {
            Query::GetCollection(request) => self.get_collection(request),
            Query::ListCollections(request) => self.list_collections(request),
            Query::GetPartition(request) => self.get_partition(request),
            Query::ListPartitions(request) => self.list_partitions(request),
            Query::ListSegments(request) => self.list_segments(request),
            Query::GetStatistics(request) => self.get_statistics(request),
            Query::GetParticipant(request) => self.get_participant(request),
            Query::ListParticipants(request) => self.list_participants(request),
            Query::GetTenant(request) => self.get_tenant(request),
            Query::ListTenants(request) => self.list_tenants(request),
            Query::GetConfiguration(request) => self.get_configuration(view, request),
            Query::ReadFeed(request) => self.read_feed(view, request),
            other => return self.query_into_tail(view, other, tail),
        };
        Some(outcome.map(Some))
    }

    fn authorize_command(&self, _: &View<'_>, rights: &Rights<'_>, command: &LogCommand) -> Option<Verdict> {
        permissions::authorize_command(rights, command)
    }

    fn authorize_query(&self, _: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
        permissions::authorize_query(rights, query)
    }

    fn audit(&self, command: &LogCommand, _: bool) -> Option<String> {
        permissions::audit(command)
    }

    fn poll_timers(&self, view: &View<'_>, timers: &mut Timers<'_>) {
        if view.write_level() >= V2_LEVEL {
            timers.poll(Purpose::TendCatalog, || {
                let is_due = channels::is_due(&self.channels) || !self.catalog.departed.is_empty();
                is_due.then_some(LogCommand::TendCatalog)
            });
            let time = timers.time;
            timers.poll(Purpose::PlaceSegments, || {
                let is_due = match view.level >= RECONCILER_LEVEL {
                    true => places::has_work(&self.places, time),
                    false => places::is_due(&self.places),
                };
                is_due.then_some(LogCommand::PlaceSegments)
            });
        }
        timers.poll(Purpose::CleanCatalog, || self.catalog.has_dropped().then_some(LogCommand::CleanCatalog));
    }

    fn lease_expired(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease) {
        if let Some(Holder::Participant(id)) = lease.holder {
            participants::delete(&mut txn.with(self), ParticipantId(id));
        }
    }

    fn after_expiry(&mut self, txn: &mut ApplyTxn<'_>) {
        ticks::advance(&mut txn.with(self), None);
    }

    fn downgrade_blocker(&self, _: &View<'_>, level: u32) -> Option<pb::Refusal> {
        let collections = self.catalog.collections();
        if collections > 0 && level < TIMESTAMPS_LEVEL {
            return Some(precondition(if self.catalog.is_being_cleaned() {
                "dropped collections are still being deleted: try again in a moment".to_owned()
            } else {
                format!(
                    "{collections} collections need feature level {TIMESTAMPS_LEVEL}, and would be lost at level {level}: drop them first"
                )
            }));
        }

        let of_reconciler_level = [
            (
                self.places.loads_with_options(),
                "loads with selectors, a spread or a timeout",
                "load without those",
            ),
            (
                self.profiles.with_options(|id| self.participants.has(id)),
                "labels, identities and proxies' collections",
                "stop those participants",
            ),
        ];
        if let Some((count, what, remedy)) =
            of_reconciler_level.into_iter().find(|(count, ..)| *count > 0 && level < RECONCILER_LEVEL)
        {
            return Some(precondition(format!(
                "{what} need feature level {RECONCILER_LEVEL}, and level {level} would lose {count}: {remedy} first"
            )));
        }

        let [query_nodes, loads, _] = self.places.counts();
        let of_v2_level = [
            (query_nodes as u64, "query nodes that take segments", "stop them"),
            (loads as u64, "loaded collections", "release them"),
            (self.channels.working() as u64, "writers that take channels", "stop them"),
            (self.catalog.located.len() as u64, "segments with locations", "drop their collections"),
            (self.places.len() as u64, "ended segments", "forget them as garbage"),
            (u64::from(self.set_ticks != Default::default()), "settings of ticks", "set the defaults"),
        ];
        if let Some((count, what, remedy)) =
            of_v2_level.into_iter().find(|(count, ..)| *count > 0 && level < V2_LEVEL)
        {
            return Some(precondition(format!(
                "{what} need feature level {V2_LEVEL}, and level {level} would lose {count}: {remedy} first"
            )));
        }

        let of_ticks_level = [
            (self.participants.len(), "participants", "stop"),
            (self.tenants.len(), "tenants", "drop"),
            (self.configuration.len(), "settings", "delete"),
        ];
        let (count, what, remedy) =
            of_ticks_level.into_iter().find(|(count, ..)| *count > 0 && level < TICKS_LEVEL)?;
        Some(precondition(format!(
            "{count} {what} need feature level {TICKS_LEVEL}, and would be lost at level {level}: {remedy} them first"
        )))
    }

    fn enter_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == TICKS_LEVEL {
            feeds::begin(&mut txn.with(self));
        }
        if level == RECONCILER_LEVEL {
            places::start_reconciler(&mut txn.with(self));
        }
    }

    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        let txn = &mut txn.with(self);

        if level == RECONCILER_LEVEL {
            places::stop_reconciler(txn);
            profiles::forget(txn);
        }
        if level == V2_LEVEL {
            channels::forget(txn);
            places::forget(txn);
            statistics::forget_tails(txn);
            report::forget_tails(txn);
            timestamps::forget_tail(txn);
        }
        if level == TICKS_LEVEL {
            feeds::forget(txn);
            statistics::forget(txn);
        }
        if level == TIMESTAMPS_LEVEL {
            timestamps::forget(txn);
            ids::forget(txn);
        }
    }

    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, _: &Restore<'_>) {
        let txn = &mut txn.with(self);

        if step == RestoreStep::Fence {
            report::seal_all(txn);
            ids::skip(txn);
            timestamps::restore(txn);
            places::restore(txn);
        }
        if step == RestoreStep::Resume && txn.level() >= TICKS_LEVEL {
            feeds::begin(txn);
        }
    }

    /// A participant of the old cluster may still write, so it holds its barrier for one more lease.
    fn carry_over_lease(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease, _: &Restore<'_>) -> bool {
        let Some(Holder::Participant(id)) = lease.holder else { return false };

        participants::dismiss(&mut txn.with(self), ParticipantId(id));
        true
    }

    fn check_record(&self, view: &View<'_>, key: &RecordId) -> Result<(), String> {
        if let RecordId::Lease(id) = *key
            && let Some(Holder::Participant(holder)) = view.shared.leases.holder(id)
            && self.participant(ParticipantId(holder)).is_none_or(|it| it.lease != id.0)
        {
            return Err(format!("lease {id}: participant {holder} does not know it"));
        }
        Ok(())
    }

    fn check(&self, _: &View<'_>) -> Result<(), String> {
        self.check_channels()?;
        self.check_places()
    }
}

impl Tables {
    /// Answers the queries whose responses are entirely in the tail.
    fn query_into_tail(
        &self,
        view: &View<'_>,
        query: Query<'_>,
        tail: &mut v2::ReplyTail,
    ) -> Option<QueryOutcome> {
        let answer = match query {
            Query::ListChannels(request) => self.list_channels(request).map(Answer::ListChannels),
            Query::Describe(request) => self.describe(request).map(Answer::Describe),
            Query::GetSegment(request) => self.get_segment(request).map(Answer::GetSegment),
            Query::ListQueryNodes(_) => Ok(Answer::ListQueryNodes(self.list_query_nodes())),
            Query::GetRoutes(request) => self.get_routes(request, view.index).map(Answer::GetRoutes),
            Query::ListGarbage(request) => self.list_garbage(request).map(Answer::ListGarbage),
            _ => return None,
        };

        Some(answer.map(|answer| {
            *tail = answer.into();
            None
        }))
    }
}
