//! Fault points: places where a node takes a rare but permitted branch on purpose.
//!
//! Lost messages, slow disks and dying processes come from outside. Fault points cover what a node itself may do at any time,
//! but seldom does: send one entry where it could send many, refuse a vote, start a snapshot again. The protocol permits each
//! of them, so no rule may break however often they fire. There is one exception ([`FaultPoint::is_permitted`]): it makes
//! something wrong that the other nodes must notice, and only a fault of its own switches it on.
//!
//! They exist only with the feature `fault-points`, which no shipped build has: without it, [`Points::should_fire`] is `false` at
//! compile time, and the branches behind it are gone. Whether a point fires is a hash of the node's seed, of the point and of
//! how often it was asked. It is switched by an input (`NodeInput::fault_point`), so that a tape replays it.
//!
//! To add a fault point, append a row to the table, and ask [`Points::should_fire`] where the branch begins.

mod released;

pub use released::{Failpoint, Failpoint as Point};

use crate::fingerprint::Fingerprint;
#[cfg(feature = "fault-points")]
use crate::{
    mark::{self, CodePath},
    random::mix,
};

/// Declares [`FaultPoint`] from all rows, and the frozen [`Failpoint`] from the rows above `[open]`.
///
/// A row has a name, the key by which plans and tapes select the point, and a text. A coverage mark counts the
/// firings of each point: a released row names its mark, and an open row gets one from its text.
macro_rules! points {
    (
        $($old:ident $mark:ident = $old_key:literal, $old_text:literal;)*
        [open]
        $($name:ident = $key:literal, $text:literal;)*
    ) => {
        /// A place where a node may do something rare on purpose.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        #[allow(missing_docs, reason = "the text that is printed says it")]
        pub enum FaultPoint { $($old,)* $($name,)* }

        /// The keys of all points, as a text inside programs that have them. A test checks that shipped programs do not contain
        /// it.
        #[cfg(feature = "fault-points")]
        pub static BUILT_IN: &str = concat!("fault points are built in:", $(" ", $old_key,)* $(" ", $key,)*);

        #[cfg(feature = "fault-points")]
        impl FaultPoint {
            /// All fault points.
            pub const ALL: &'static [Self] = &[$(Self::$old,)* $(Self::$name,)*];

            /// The key by which the point is selected.
            #[must_use]
            pub fn key(self) -> &'static str {
                match self { $(Self::$old => $old_key,)* $(Self::$name => $key,)* }
            }

            /// What happens when the point fires.
            #[must_use]
            pub fn text(self) -> &'static str {
                match self { $(Self::$old => $old_text,)* $(Self::$name => $text,)* }
            }

            /// The text of the coverage mark that counts the point's firings.
            #[must_use]
            pub fn mark_text(self) -> &'static str {
                match self {
                    $(Self::$old => CodePath::$mark.text(),)*
                    $(Self::$name => concat!("point: ", $text),)*
                }
            }

            fn reach_mark(self) {
                match self {
                    $(Self::$old => mark::reach(CodePath::$mark),)*
                    $(Self::$name => mark::reach_text(self.mark_text()),)*
                }
            }
        }

        mod frozen {
            /// The fault points of release 0.4.0. [`FaultPoint`](super::FaultPoint) has these and all later ones.
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            #[allow(missing_docs, reason = "the text that is printed says it")]
            pub enum Failpoint { $($old,)* }

            #[cfg(feature = "fault-points")]
            impl Failpoint {
                /// All fault points of this enum.
                pub const ALL: &'static [Self] = &[$(Self::$old,)*];

                /// The key by which the point is selected.
                #[must_use]
                pub const fn key(self) -> &'static str {
                    match self { $(Self::$old => $old_key,)* }
                }

                /// What happens when the point fires.
                #[must_use]
                pub const fn text(self) -> &'static str {
                    match self { $(Self::$old => $old_text,)* }
                }
            }
        }
    };
}

points! {
    AppendOne PointAppendOne = "append-one", "an append carries one entry";
    AppendNoCommit PointAppendNoCommit = "append-no-commit", "an append does not tell what is committed";
    AppendPassedOver PointAppendPassedOver = "append-passed-over", "a follower passes over an append that it could take";
    RefusalFromStart PointRefusalFromStart = "refusal-from-start", "a follower that refuses an append asks for all of the log";
    HeartbeatSkipped PointHeartbeatSkipped = "heartbeat-skipped", "a leader leaves a round of heartbeats out";
    HeartbeatVouchesNothing PointHeartbeatVouchesNothing = "heartbeat-vouches-nothing", "the answer to a heartbeat vouches for nothing";
    ProgressForgotten PointProgressForgotten = "progress-forgotten", "a leader forgets what it has sent, and probes again";
    LeaderStepsDown PointLeaderStepsDown = "leader-steps-down", "a leader steps down for no reason";
    VoteRefused PointVoteRefused = "vote-refused", "a vote is refused that could be given";
    PreVoteRefused PointPreVoteRefused = "pre-vote-refused", "a pre-vote is refused that could be given";
    ElectionEarly PointElectionEarly = "election-early", "an election timer is as short as may be";
    ReadAlone PointReadAlone = "read-alone", "a read does not share the round of another";
    SnapshotAnew PointSnapshotAnew = "snapshot-anew", "a follower wants a snapshot from its begin again";
    SnapshotAtOnce PointSnapshotAtOnce = "snapshot-at-once", "the state is written aside though that is not due";
    ApplyOne PointApplyOne = "apply-one", "a step applies one entry of several";
    ProposalRefused PointProposalRefused = "proposal-refused", "a leader takes a proposal for too much";
    RequestRefused PointRequestRefused = "request-refused", "a request is answered with unavailable at once";
    CallUnmade PointCallUnmade = "call-unmade", "a call is left to heartbeats";
    WriteOne PointWriteOne = "write-one", "a write to the log takes one entry, and the others follow in writes of their own";
    HashWrong PointHashWrong = "hash-wrong", "a node takes another hash of its state than it has, at an agreed index";

    // The rows above are released, and must not change. Add new rows at the end, without the name of a mark.
    [open]
    ApplicationTimersLate = "application-timers-late", "a leader delivers an application's timers late";
}

#[cfg(feature = "fault-points")]
impl FaultPoint {
    /// The point with this key.
    #[must_use]
    pub fn named(key: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|point| point.key() == key)
    }

    /// Whether no rule may break, however often the point fires. A random choice takes only permitted points.
    #[must_use]
    pub fn is_permitted(self) -> bool {
        self != Self::HashWrong
    }
}

/// The state of a node's fault points.
#[cfg(feature = "fault-points")]
#[derive(Clone, Debug)]
pub struct Points {
    seed: u64,
    /// Each point fires once in this many times; 0 = it is off.
    one_in: [u32; FaultPoint::ALL.len()],
    /// How often each point was asked while it was on.
    asked: [u64; FaultPoint::ALL.len()],
}

#[cfg(feature = "fault-points")]
impl Points {
    /// Mixed into the seed, so that fault points share no random numbers with anything else.
    const PURPOSE: u64 = 0x70_6f_69_6e_74_73;

    #[doc(hidden)]
    pub fn new(seed: u64) -> Self {
        core::hint::black_box(BUILT_IN);
        Self {
            seed: mix(seed ^ mix(Self::PURPOSE)),
            one_in: [0; FaultPoint::ALL.len()],
            asked: [0; FaultPoint::ALL.len()],
        }
    }

    /// Makes a point fire once in `one_in` times from now on; 0 = never.
    #[doc(hidden)]
    pub fn set_rate(&mut self, point: FaultPoint, one_in: u32) {
        self.one_in[point as usize] = one_in;
    }

    /// Whether the point fires this time. Ask only where that makes a difference.
    #[doc(hidden)]
    #[inline]
    pub fn should_fire(&mut self, point: FaultPoint) -> bool {
        let place = point as usize;
        let one_in = u64::from(self.one_in[place]);
        if one_in == 0 {
            return false;
        }

        self.asked[place] += 1;
        let draw = mix(self.seed ^ mix((place as u64) << 48 ^ self.asked[place]));
        let fires = draw.is_multiple_of(one_in);
        if fires {
            point.reach_mark();
        }
        fires
    }

    #[doc(hidden)]
    pub fn fingerprint(&self, print: &mut Fingerprint) {
        if self.one_in.iter().any(|one_in| *one_in > 0) {
            print.add((self.one_in, self.asked));
        }
    }
}

/// Without the feature `fault-points`, no point ever fires.
#[cfg(not(feature = "fault-points"))]
#[derive(Clone, Debug)]
pub struct Points;

#[cfg(not(feature = "fault-points"))]
#[allow(
    clippy::unused_self,
    clippy::needless_pass_by_ref_mut,
    reason = "the same with and without the feature"
)]
impl Points {
    #[doc(hidden)]
    pub const fn new(_: u64) -> Self {
        Self
    }

    #[inline(always)]
    #[doc(hidden)]
    pub fn should_fire(&mut self, _: FaultPoint) -> bool {
        false
    }

    #[inline(always)]
    #[doc(hidden)]
    pub const fn fingerprint(&self, _: &mut Fingerprint) {}
}

#[cfg(all(test, feature = "fault-points"))]
mod tests {
    use super::*;

    fn firings(seed: u64, point: FaultPoint, one_in: u32) -> Vec<bool> {
        let mut points = Points::new(seed);
        points.set_rate(point, one_in);
        (0..2_000).map(|_| points.should_fire(point)).collect()
    }

    #[test]
    fn a_point_fires_by_seed_and_count_about_as_often_as_it_is_told() {
        let some = firings(7, FaultPoint::AppendOne, 10);
        assert_eq!(some, firings(7, FaultPoint::AppendOne, 10));
        assert_ne!(some, firings(8, FaultPoint::AppendOne, 10));
        assert_ne!(some, firings(7, FaultPoint::ApplyOne, 10));
        let count = some.iter().filter(|fires| **fires).count();
        assert!((140..260).contains(&count), "{count}");
        assert!(firings(7, FaultPoint::AppendOne, 1).iter().all(|fires| *fires));
        assert!(!firings(7, FaultPoint::AppendOne, 0).iter().any(|fires| *fires));
    }

    #[test]
    fn a_fault_point_does_not_affect_the_draws_of_another() {
        let mut points = Points::new(7);
        points.set_rate(FaultPoint::AppendOne, 10);
        points.set_rate(FaultPoint::ApplyOne, 3);
        let both: Vec<bool> = (0..2_000)
            .map(|_| {
                points.should_fire(FaultPoint::ApplyOne);
                points.should_fire(FaultPoint::AppendOne)
            })
            .collect();
        assert_eq!(both, firings(7, FaultPoint::AppendOne, 10));
    }

    #[test]
    fn fault_points_are_found_by_name() {
        for &point in FaultPoint::ALL {
            assert_eq!(FaultPoint::named(point.key()), Some(point));
            assert!(!point.text().is_empty());
        }
        assert_eq!(FaultPoint::named("no-such-point"), None);
        let not: Vec<_> = FaultPoint::ALL.iter().filter(|point| !point.is_permitted()).collect();
        assert_eq!(not, [&FaultPoint::HashWrong]);
    }
}
