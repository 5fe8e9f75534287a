//! The one interface between a feature and the rest of the state machine.

use super::{
    RecordId,
    rights::{Rights, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::{LogCommand, Purpose},
    query::Query,
    types::{ClusterTime, LeaseId},
};
use quorate_proto::{v1 as pb, v2};

/// How a request ended: the body of its reply, or why it was refused.
pub(crate) type Outcome = Result<pb::client_reply::Body, pb::Refusal>;

/// How a query ended. A response that is entirely in its tail has no body.
pub(crate) type QueryOutcome = Result<Option<pb::client_reply::Body>, pb::Refusal>;

/// The reply that stands for `v2::Done`.
pub(crate) fn done() -> pb::client_reply::Body {
    pb::client_reply::Body::Configure(pb::ConfigureReply::default())
}

/// What a feature has done with a command.
#[allow(clippy::large_enum_variant, reason = "a box would cost each entry an allocation")]
pub(crate) enum Handled {
    /// It has applied or refused a client's command.
    Answered(Outcome),
    /// It has applied a command of the leader, which gets no answer.
    Done,
}

/// For the last arm of [`Feature::apply`]. A test of the codec applies every command of the table.
pub(crate) fn not_mine(command: &LogCommand) -> ! {
    unreachable!("command/table.rs assigns {} to a feature that does not apply it", command.name())
}

/// A part of the state machine, implemented on the feature's tables. Every method but `apply` does nothing by default.
///
/// All masters must reach the same state: a method that gets a transaction may depend on nothing but the state and the entry.
#[allow(unused_variables, reason = "the names explain the parameters that defaults do not use")]
pub(crate) trait Feature {
    // Commands and reads.

    /// Applies a command that `command/table.rs` assigns to this feature. The caller's rights have been
    /// checked.
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled;

    /// Runs at the end of every entry, whichever feature has applied its command.
    fn after_entry(&mut self, txn: &mut ApplyTxn<'_>) {}

    /// Answers a request that only reads, if it is one of this feature. Lists leave out what `rights` do not cover. `now` is the
    /// leader's cluster time, which is ahead of `view.time` while the log is idle.
    fn query(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        now: ClusterTime,
        query: Query<'_>,
        tail: &mut v2::ReplyTail,
    ) -> Option<QueryOutcome> {
        None
    }

    /// Adds the data that `quorate.v1` has no fields for to any reply that was just read from this state.
    fn add_tail(&self, reply: &pb::client_reply::Body, tail: &mut v2::ReplyTail) {}

    // Rights. What no feature decides needs the role root.

    /// Decides whether a caller may have a command applied.
    fn authorize_command(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        command: &LogCommand,
    ) -> Option<Verdict> {
        None
    }

    /// Decides whether a caller may be answered, for a request that does not go through the log.
    fn authorize_query(&self, view: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
        None
    }

    /// A user's command as a line of the audit log: names, but never values, commands of jobs, or hashes.
    /// What programs send all the time is left out, and so are changes of keys unless `with_keys` is set. It
    /// is asked only if the caller has a name.
    fn audit(&self, command: &LogCommand, with_keys: bool) -> Option<String> {
        None
    }

    // Timers.

    /// Offers the leader the commands that are due, with [`Timers::poll`]. The leader asks at every step, so this must be cheap.
    fn poll_timers(&self, view: &View<'_>, timers: &mut Timers<'_>) {}

    /// When the next timer comes due, of the kinds that are not in flight. A poll at exactly that time must offer the command, or
    /// the leader would spin. Without a deadline, a timer is polled with the leader's next heartbeat.
    fn next_deadline(&self, view: &View<'_>, is_free: &dyn Fn(Purpose) -> bool) -> Option<ClusterTime> {
        None
    }

    // Leases.

    /// Says that a command is going to grant a lease which counts against the caller's limits.
    fn lease_claim(&self, command: &LogCommand) -> Option<LeaseClaim> {
        None
    }

    /// A lease has expired. Returns whether it is to begin again, because its holder is kept.
    fn outlives_lease(&mut self, _: &mut ApplyTxn<'_>, _: &pb::Lease) -> bool {
        false
    }

    /// Ends what depended on a lease, if its holder is one of this feature. The caller then deletes the lease.
    fn lease_expired(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease) {}

    /// Draws the consequences of all leases that one entry has expired. Features are called in reverse order.
    fn after_expiry(&mut self, txn: &mut ApplyTxn<'_>) {}

    // Feature levels.

    /// Refuses a downgrade to this level that would lose what users have stored.
    fn downgrade_blocker(&self, view: &View<'_>, level: u32) -> Option<pb::Refusal> {
        None
    }

    /// Runs for each level that the cluster rises to.
    fn enter_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {}

    /// Deletes what programs below this level do not know. Runs for each level that a downgrade leaves.
    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {}

    // Restores.

    /// Takes this feature's part in one step of a restore. Cluster time goes on from where the state has it, so deadlines stay valid.
    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, restore: &Restore<'_>) {}

    /// Carries a lease of the old cluster over into the restored one. A lease for which no feature returns true expires.
    fn carry_over_lease(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease, restore: &Restore<'_>) -> bool {
        false
    }

    // Invariants, which the simulator and the fuzzers check.

    /// Checks the invariants of a record that was just put or deleted.
    fn check_record(&self, view: &View<'_>, key: &RecordId) -> Result<(), String> {
        Ok(())
    }

    /// Checks the invariants that span all records. May take time.
    fn check(&self, view: &View<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// Collects the commands that a leader should propose now.
pub(crate) struct Timers<'a> {
    /// The leader's cluster time.
    pub(crate) time: ClusterTime,
    /// The leader's wall clock, Unix milliseconds.
    pub(crate) wall_ms: u64,
    /// Whether no proposal of a kind is in flight.
    pub(crate) is_free: &'a dyn Fn(Purpose) -> bool,
    pub(crate) due: &'a mut Vec<(Purpose, LogCommand)>,
}

impl Timers<'_> {
    /// Asks `command` whether something is due, unless a proposal of this kind is in flight.
    pub(crate) fn poll(&mut self, kind: Purpose, command: impl FnOnce() -> Option<LogCommand>) {
        if (self.is_free)(kind)
            && let Some(command) = command()
        {
            self.due.push((kind, command));
        }
    }
}

/// A lease that a command is going to grant.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LeaseClaim {
    Session,
    /// `replaces`: the lease of an earlier registration that ends with this one.
    Executor {
        replaces: Option<LeaseId>,
    },
}

/// The steps in which a new cluster takes over the state of an old one, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestoreStep {
    /// The leases of the old cluster still exist. They expire, or are carried over, after this step.
    Begin,
    /// Keep the new cluster from giving out what the old one may have given out since this state.
    Fence,
    /// Start anew what runs by time, or names the old masters.
    Resume,
}

/// What features need to know about a restore.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restore<'a> {
    /// Sessions stay, with their answers.
    pub(crate) keeps_sessions: bool,
    /// The only master of the new cluster, if its data directory is known.
    pub(crate) only_master: Option<&'a pb::MemberRecord>,
    /// When every lease has expired that the old cluster may have granted to an executor.
    pub(crate) executors_stopped: ClusterTime,
}

/// Declares `AllTables` from the list of features. Each is a module with a type `Tables` that implements [`Feature`].
macro_rules! features {
    ($($id:ident: $name:ident),*) => {
        /// The tables of all features, and the shared ones: derived from the records, and from nothing else.
        #[derive(Clone, Debug, Default, PartialEq)]
        struct AllTables {
            shared: shared::SharedTables,
            $($name: $name::Tables,)*
        }

        const FEATURES: usize = [$(stringify!($name)),*].len();

        const _: () = {
            let ids = [$(crate::command::FeatureId::$id),*];
            let mut index = 0;
            while index < FEATURES {
                assert!(ids[index] as usize == index, "`FeatureId` lists the features in the same order");
                index += 1;
            }
        };

        impl AllTables {
            /// The feature that authorises, audits and applies a command.
            fn feature_of(&self, command: &crate::command::LogCommand) -> &dyn feature::Feature {
                self.features()[command.feature() as usize]
            }

            /// The features, in their order.
            fn features(&self) -> [&dyn feature::Feature; FEATURES] {
                [$(&self.$name),*]
            }

            /// The shared tables, and the features in their order.
            fn split_mut(&mut self) -> (&mut shared::SharedTables, [&mut dyn feature::Feature; FEATURES]) {
                (&mut self.shared, [$(&mut self.$name),*])
            }
        }

        feature::features!(@part shared: shared::SharedTables);
        $(feature::features!(@part $name: $name::Tables);)*
    };
    // Lets the type of a record's tables find them.
    (@part $field:ident: $tables:ty) => {
        impl AsRef<$tables> for AllTables {
            fn as_ref(&self) -> &$tables {
                &self.$field
            }
        }

        impl AsMut<$tables> for AllTables {
            fn as_mut(&mut self) -> &mut $tables {
                &mut self.$field
            }
        }
    };
}

pub(crate) use features;
