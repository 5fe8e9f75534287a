//! Checks the messages that each committed entry puts into the feeds, and what readers get of them.

use super::{Invariant, Ledger, barriers::Barriers, reading::record, segments::Segments};
use quorate_core::{
    command::LogCommand,
    level::{TICKS_LEVEL, V2_LEVEL},
    limits::{FEED_MESSAGES, several_pieces},
    state::{ApplyOutcome, RecordId, State},
};
use quorate_proto::v1::{
    self as pb, Feed, SettingSource, client_reply::Body, client_request::Body as Ask,
    feed_message::Body as Told,
};
use std::collections::BTreeMap;

/// The state of these rules.
#[derive(Default)]
pub struct Feeds {
    /// All that there ever were.
    messages: Vec<pb::FeedMessage>,
    barriers: Barriers,
    /// The timestamp of the last definition.
    defined: u64,
    /// By the requests, and by the messages.
    settings: BTreeMap<String, pb::Setting>,
    followed: BTreeMap<String, pb::Setting>,
}

impl Feeds {
    /// A new cluster takes over.
    pub(super) fn inherit(&mut self) {
        self.barriers.inherit();
    }

    /// Checks an entry that is not the repetition of a request.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        (state, segments): (&State, &Segments),
        command: &LogCommand,
        applied: &ApplyOutcome,
    ) {
        let keys = applied.touched.iter().filter(|key| matches!(key, RecordId::Message(_)));
        let new: Vec<pb::FeedMessage> = keys.filter_map(|key| record(state, key)).collect();
        if state.feature_level() < TICKS_LEVEL {
            (self.barriers, self.defined) = (Barriers::default(), 0);
            if !new.is_empty() || matches!(command, LogCommand::SetLevel { .. }) {
                none_is_left(ledger, state);
            }
            return;
        }
        let of = |feed| new.iter().filter(move |message| message.feed() == feed);
        let told = [Feed::ProxyTicks, Feed::WriterTicks]
            .map(|feed| of(feed).map(|it| it.timestamp).collect::<Vec<_>>());
        self.barriers.follow(state.feature_level() >= V2_LEVEL, segments.channels_with_room().collect());

        let definitions = Vec::from_iter(of(Feed::Definitions));
        let mut ticks: [Vec<u64>; 2] = Default::default();
        match (command, &applied.reply.body) {
            (LogCommand::ExpireLeases { leases }, _) => ticks = self.barriers.expired(leases),
            (&LogCommand::PublishTicks { proxies, writers }, _) if state.write_level() >= V2_LEVEL => {
                ticks = self.barriers.published(proxies, writers);
            }
            (LogCommand::Catalog { request, at }, Some(answer)) if let Some(ask) = &request.body => {
                self.definition(ledger, state, &applied.touched, &definitions);
                if state.write_level() >= TICKS_LEVEL {
                    ticks = self.barriers.asked(ledger, ask, answer, at.0);
                }
                if let (Ask::Configure(ask), Body::Configure(_)) = (ask, answer) {
                    self.configured(ledger, state, ask, of(Feed::Configuration).next());
                }
            }
            (LogCommand::CatalogV2 { request, at }, Some(answer)) if let Some(ask) = &request.body => {
                self.definition(ledger, state, &applied.touched, &definitions);
                if state.write_level() >= TICKS_LEVEL {
                    ticks = self.barriers.asked_in_v2(ledger, ask, answer, at.0);
                }
                // `ConfigureTicks` has the same response, but must leave the settings as they are.
                if matches!(answer, Body::Configure(_)) {
                    self.configured(
                        ledger,
                        state,
                        &pb::ConfigureRequest::default(),
                        of(Feed::Configuration).next(),
                    );
                }
            }
            _ => {}
        }

        // The entry itself deletes the messages that exceed the limit of a feed.
        for due in &mut ticks {
            due.drain(..due.len().saturating_sub(several_pieces(FEED_MESSAGES)));
        }
        let is_any_due = ticks.iter().any(|due| !due.is_empty());
        ledger.check_at_stake(Invariant::TickDue, is_any_due, told == ticks, || {
            format!(
                "entry {} puts out {told:?} for proxies and writers, and must put out {ticks:?}",
                state.index()
            )
        });
        self.messages.extend(new);
    }

    /// The message is the record that the entry has written.
    fn definition(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        touched: &[RecordId],
        new: &[&pb::FeedMessage],
    ) {
        // A new collection comes before its default partition.
        let written = touched.iter().find_map(|key| match key {
            RecordId::Collection(_) => record(state, key).map(Told::Collection),
            RecordId::Partition(_) => record(state, key).map(Told::Partition),
            _ => None,
        });
        ledger.check(Invariant::DefinitionTold, new.iter().flat_map(|it| &it.body).eq(&written), || {
            format!("entry {} writes {written:?}, and tells {new:?}", state.index())
        });
        for message in new {
            let (defined, tick) = (self.defined, self.barriers.soft);
            ledger.check(Invariant::DefinitionOrder, message.timestamp >= defined.max(tick), || {
                format!("{message:?} comes after a definition at {defined}, and the tick {tick}")
            });
            self.defined = message.timestamp;
        }
    }

    fn configured(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        ask: &pb::ConfigureRequest,
        message: Option<&pb::FeedMessage>,
    ) {
        let below =
            |key: &str| ask.delete_prefixes.iter().any(|it| format!("{key}/").starts_with(&format!("{it}/")));
        self.settings.retain(|key, _| !ask.delete_keys.contains(key) && !below(key));
        for pb::Pair { name: key, value } in ask.set.iter().cloned() {
            if ask.source() != SettingSource::Files || self.settings.get(&key).is_none_or(|it| it.from_file) {
                let from_file = ask.source() != SettingSource::Operator;
                self.settings.insert(key.clone(), pb::Setting { key, value, from_file });
            }
        }
        if let Some(Told::Configuration(change)) = message.and_then(|it| it.body.as_ref()) {
            self.followed.retain(|key, _| !change.deleted.contains(key));
            self.followed.extend(change.set.iter().map(|it| (it.key.clone(), it.clone())));
        }
        let all = pb::GetConfigurationRequest { keys: Vec::new(), prefixes: vec!["/".into()] };
        let read = state.query(&pb::ClientRequest { body: Some(all.into()) }).body;
        let right = matches!(&read, Some(Body::GetConfiguration(it)) if it.settings.iter().eq(self.settings.values()));
        ledger.check(Invariant::Configured, right && self.followed == self.settings, || {
            format!(
                "after {ask:?} there must be {:?}; a read has {read:?}, a watch {:?}",
                self.settings, self.followed
            )
        });
    }

    /// Checks that a reader gets all messages up to its new position, and no tick that is ahead of those to come.
    pub fn answered(&self, ledger: &mut Ledger, request: &pb::ClientRequest, answer: &Body) {
        let (Some(Ask::ReadFeed(ask)), Body::ReadFeed(reply)) = (&request.body, answer) else { return };
        let oldest = reply.messages.first().map_or(reply.position, |first| first.position - 1);
        let after = if ask.after == 0 { oldest } else { ask.after };
        let later = self.messages.iter().filter(|it| it.feed == ask.feed && it.position > after);
        let (due, left): (Vec<_>, Vec<_>) = later.partition(|it| it.position <= reply.position);
        let whole = due.iter().copied().eq(&reply.messages);
        ledger.check(
            Invariant::FeedWhole,
            whole && left.first().is_none_or(|it| it.timestamp >= reply.tick),
            || format!("{ask:?} is answered {reply:?}; the log has {due:?}, and then {:?}", left.first()),
        );
    }
}

/// Programs of a lower level refuse a state with any of these records.
fn none_is_left(ledger: &mut Ledger, state: &State) {
    for folder in ["configuration", "feeds", "messages", "participants", "statistics", "tenants"] {
        let list = pb::ListRequest { prefix: format!("/_frame/{folder}/").into(), ..Default::default() };
        let found = state.query(&pb::ClientRequest { body: Some(list.into()) }).body;
        ledger.check(
            Invariant::LevelWritten,
            matches!(&found, Some(Body::List(it)) if it.items.is_empty()),
            || format!("there are {folder} at feature level {}", state.feature_level()),
        );
    }
}
