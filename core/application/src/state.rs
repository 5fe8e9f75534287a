//! What an application reads and writes.

use crate::{Application, Key, Record, is_name, key};
use core::{borrow::Borrow, marker::PhantomData, ops::Deref, time::Duration};
use quorate_base::host::{Context, LEASE, Output, TIMER};
use serde::Serialize;

/// The state of an application, for reading.
///
/// Its methods panic if a stored record does not match its Rust type, which happens if the type was changed in an
/// incompatible way.
pub struct View<'a> {
    context: Context<'a>,
    /// What the transaction has changed so far.
    changes: Output,
}

/// The state of an application during a command or an event. It has all methods of [`View`], which see its own changes.
pub struct Transaction<'a, A> {
    view: View<'a>,
    application: PhantomData<fn(A)>,
}

/// The text that all keys of a table begin with.
fn table_of<R: Record>() -> String {
    const { assert!(is_name(R::TABLE), "`Record::TABLE` must have 1 to 64 of a-z, 0-9, `-` and `_`") };
    let mut text = String::with_capacity(R::TABLE.len() + 32);
    text.push_str(R::TABLE);
    text.push('/');
    text
}

fn path_of<R: Record>(key: &<R::Key as Key>::Borrowed) -> String {
    let mut path = table_of::<R>();
    R::Key::write(key, &mut path);
    path
}

fn decode<R: Record>(path: &str, json: &[u8]) -> R {
    serde_json::from_slice(json).unwrap_or_else(|error| {
        panic!("the record {path} does not match the type {}: {error}", core::any::type_name::<R>())
    })
}

pub(crate) fn encode<T: Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap_or_else(|error| {
        panic!("a value of the type {} cannot be written as JSON: {error}", core::any::type_name::<T>())
    })
}

/// Rounds up, so that nothing ends early.
fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

impl<'a> View<'a> {
    #[doc(hidden)]
    #[must_use]
    pub fn new(context: Context<'a>) -> Self {
        Self { context, changes: Output::default() }
    }

    /// The record with this key, if there is one.
    #[must_use]
    pub fn get<R: Record>(&self, key: &<R::Key as Key>::Borrowed) -> Option<R> {
        let path = path_of::<R>(key);
        let json = match self.changes.records.get(&path) {
            Some(changed) => changed.as_deref().map(str::as_bytes),
            None => self.context.records.get(&path),
        };
        json.map(|json| decode(&path, json))
    }

    /// All records of a table, in the order of their keys.
    pub fn iter<R: Record>(&self) -> impl Iterator<Item = (R::Key, R)> + use<'_, 'a, R> {
        self.scan(table_of::<R>())
    }

    /// The records of a table from this key on.
    pub fn iter_from<R: Record>(
        &self,
        first: &<R::Key as Key>::Borrowed,
    ) -> impl Iterator<Item = (R::Key, R)> + use<'_, 'a, R> {
        self.scan(path_of::<R>(first))
    }

    fn scan<R: Record>(&self, first: String) -> impl Iterator<Item = (R::Key, R)> + use<'_, 'a, R> {
        let table = table_of::<R>();

        self.merged_from(first).map_while(move |(path, json)| {
            let key = key::parse(path.strip_prefix(&table)?).unwrap_or_else(|| {
                panic!("the key {path} does not match the type {}", core::any::type_name::<R::Key>())
            });
            Some((key, decode(path, json)))
        })
    }

    /// The stored records from a path on, with this transaction's changes.
    fn merged_from(&self, first: String) -> impl Iterator<Item = (&str, &[u8])> {
        let mut stored = self.context.records.from(&first).peekable();
        let mut changed = self.changes.records.range(first..).peekable();

        core::iter::from_fn(move || {
            loop {
                let next_stored = stored.peek().map(|(path, _)| *path);
                let is_first = |(path, _): &(&String, _)| next_stored.is_none_or(|it| path.as_str() <= it);
                let Some((path, json)) = changed.next_if(is_first) else { return stored.next() };

                stored.next_if(|(replaced, _)| replaced == path);
                if let Some(json) = json {
                    return Some((path.as_str(), json.as_bytes()));
                }
            }
        })
    }

    /// Whether a [lease](Transaction::renew_lease) exists. It does until its expiry is delivered or it is revoked.
    #[must_use]
    pub fn has_lease(&self, name: &str) -> bool {
        let key = format!("{LEASE}{name}");
        self.changes.timers.get(&key).map_or_else(|| self.context.records.has_timer(&key), Option::is_some)
    }

    /// *Cluster time*: how long the cluster has run. It never goes back, and never runs faster than the leader's clock,
    /// but it stands still while there is no leader.
    #[must_use]
    pub fn now(&self) -> Duration {
        Duration::from_millis(self.context.now_ms)
    }

    /// The index of the log entry that is being applied, or that was applied last. It grows with every entry, also
    /// across a restore, which makes it a safe fencing token. Timers that are due together share one entry.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.context.index
    }

    /// The [version](Application::VERSION) that the cluster is at. During a rolling upgrade, and while a master applies
    /// its old log again after a restart, this is lower than the version of the code.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.context.version
    }

    /// The name of the user who has sent the command or query, if the client has logged in.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        Some(self.context.user).filter(|name| !name.is_empty())
    }
}

impl<'a, A: Application> Transaction<'a, A> {
    pub(crate) fn new(context: Context<'a>) -> Self {
        Self { view: View::new(context), application: PhantomData }
    }

    pub(crate) fn into_changes(self) -> Output {
        self.view.changes
    }

    /// Creates or replaces a record.
    ///
    /// # Panics
    /// If JSON cannot represent the record, as with a map whose keys are neither strings nor numbers.
    pub fn put<R: Record>(&mut self, key: &(impl Borrow<<R::Key as Key>::Borrowed> + ?Sized), record: &R) {
        self.view.changes.records.insert(path_of::<R>(key.borrow()), Some(encode(record)));
    }

    /// Deletes a record, if it exists.
    pub fn delete<R: Record>(&mut self, key: &<R::Key as Key>::Borrowed) {
        self.view.changes.records.insert(path_of::<R>(key), None);
    }

    /// Has [`Event::Timer`](crate::Event::Timer) delivered once, after this much [cluster time](View::now). It replaces
    /// an equal timer. The event is never early, but commands can come between its due time and its delivery.
    pub fn set_timer(&mut self, timer: &A::Timer, delay: Duration) {
        self.view.changes.timers.insert(format!("{TIMER}{}", encode(timer)), Some(milliseconds(delay)));
    }

    /// Cancels a timer, if it is set.
    pub fn cancel_timer(&mut self, timer: &A::Timer) {
        self.view.changes.timers.insert(format!("{TIMER}{}", encode(timer)), None);
    }

    /// Grants or renews a lease. Without another renewal, [`Event::LeaseExpired`](crate::Event::LeaseExpired) is
    /// delivered after `ttl`.
    ///
    /// The holder may rely on the lease for `ttl` from when it *first sent* the command, minus a margin for clock drift.
    /// Unlike a timer, a lease does not expire when its holder had no chance to renew it: just after a leader change, or
    /// while the masters lack disk space.
    pub fn renew_lease(&mut self, name: &str, ttl: Duration) {
        self.view.changes.timers.insert(format!("{LEASE}{name}"), Some(milliseconds(ttl)));
    }

    /// Ends a lease without an event, if it exists.
    pub fn revoke_lease(&mut self, name: &str) {
        self.view.changes.timers.insert(format!("{LEASE}{name}"), None);
    }

    /// The leader's wall clock when it proposed this entry, as the time since 1970. It can jump in either direction, so
    /// use it only for timestamps that people read.
    #[must_use]
    pub fn unix_time(&self) -> Duration {
        Duration::from_millis(self.view.context.wall_ms)
    }
}

impl<'a, A> Deref for Transaction<'a, A> {
    type Target = View<'a>;

    fn deref(&self) -> &View<'a> {
        &self.view
    }
}
