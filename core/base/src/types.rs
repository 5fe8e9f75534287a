//! Ids and quantities. Each has its own type, so that the compiler notices when one is passed for another.

use core::{fmt, ops, time::Duration};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => { number!($(#[$doc])* $name, "{}"); };
    ($(#[$doc:meta])* $name:ident, $form:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
        pub struct $name(pub u64);

        impl $name {
            /// The next one; saturates at the top of the range.
            #[must_use]
            #[inline]
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(formatter, $form, self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(formatter, $form, self.0)
            }
        }
    };
}

number!(
    /// A cluster: a hash of its first members and a token. Never 0. Written in hexadecimal.
    ClusterId,
    "{:016x}"
);
number!(
    /// A master of the cluster. Never 0.
    NodeId
);
number!(
    /// One data directory, drawn at random when it is made. Never 0. Written in hexadecimal.
    StorageId,
    "{:016x}"
);
number!(
    /// A Raft term; 0 is before the first election.
    Term
);
number!(
    /// A position in the Raft log; the first entry has 1.
    Index
);
number!(
    /// Names a write. Ids grow within one run of a node; only their order has a meaning.
    WriteId
);
number!(
    /// Names a client's request between a node and its driver. Chosen by the driver, and unique within one run.
    RequestKey
);
number!(
    /// Names a call of a leader to an executor between a node and its driver.
    CallKey
);
number!(
    /// A registered executor. Assigned by the cluster, and never reused.
    ExecutorId
);
number!(
    /// One run of an executor's process.
    Incarnation
);
number!(
    /// A lease. Assigned by the cluster, and never reused.
    LeaseId
);
number!(
    /// A client's session: 48 bits of a hash of the log index and the time at which it was opened, so that two clusters hardly
    /// ever give the same id.
    SessionId
);
number!(
    /// Names a task's attempt: the log index of the entry that placed it. A later attempt has a higher epoch.
    Epoch
);
number!(
    /// A revision of one key space of the store; each space counts its own.
    Revision
);
number!(
    /// Cluster time in milliseconds: replicated, and growing only while there is a leader. Every backoff, deadline and age uses
    /// it.
    ClusterTime
);

number!(
    /// A collection of rows. Assigned by the cluster, and never reused.
    CollectionId
);
number!(
    /// A part of a collection. Assigned by the cluster, and never reused.
    PartitionId
);
number!(
    /// A segment, which holds rows of one channel of a collection. Assigned by the cluster, and never reused.
    SegmentId
);
number!(
    /// One run of a proxy, a writer or a query node. Assigned by the cluster, and never reused.
    ParticipantId
);

number!(
    /// The place of a message in the feeds.
    Position
);

number!(
    /// A timestamp for clients: Unix milliseconds in the upper 46 bits, and a counter in the lower 18.
    Timestamp
);

impl Timestamp {
    const COUNTER_BITS: u32 = 18;

    /// The first timestamp of a millisecond; saturates at the last millisecond.
    #[must_use]
    #[inline]
    pub const fn at_ms(unix_ms: u64) -> Self {
        let last = u64::MAX >> Self::COUNTER_BITS;
        Self((if unix_ms < last { unix_ms } else { last }) << Self::COUNTER_BITS)
    }

    /// The timestamp's Unix milliseconds.
    #[must_use]
    #[inline]
    pub const fn unix_ms(self) -> u64 {
        self.0 >> Self::COUNTER_BITS
    }

    /// The timestamp's place within its millisecond.
    #[must_use]
    #[inline]
    pub const fn counter(self) -> u64 {
        self.0 & ((1 << Self::COUNTER_BITS) - 1)
    }
}

impl Revision {
    /// The revision as a signed number, as etcd's messages have it.
    #[must_use]
    #[inline]
    pub const fn signed(self) -> i64 {
        self.0.cast_signed()
    }

    /// The revision that a number in one of etcd's messages names; `None` for 0 and below, which name none.
    #[must_use]
    #[inline]
    pub const fn asked(number: i64) -> Option<Self> {
        if number > 0 { Some(Self(number.cast_unsigned())) } else { None }
    }
}

impl ClusterTime {
    /// This time plus so many milliseconds; saturates.
    #[must_use]
    #[inline]
    pub const fn plus_ms(self, milliseconds: u64) -> Self {
        Self(self.0.saturating_add(milliseconds))
    }
}

/// A point on a monotonic clock, in nanoseconds since a start that only its driver knows.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

impl Time {
    /// Later than every deadline: never.
    pub const FAR: Self = Self(u64::MAX);

    /// The time that passed since `earlier`; zero if that is later.
    #[must_use]
    #[inline]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl ops::Add<Duration> for Time {
    type Output = Self;

    #[inline]
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{:06}s", self.0 / 1_000_000_000, self.0 / 1_000 % 1_000_000)
    }
}

/// What the driver's clocks say at a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic. Never goes back from one step to the next of the same node.
    pub time: Time,
    /// Unix milliseconds. May jump. Shown to people, and followed by timestamps, which stay unique and ordered when it jumps, and
    /// by schedules; no other decision depends on it.
    pub wall_ms: u64,
}

/// A job's id: 1 to 63 characters, see [`JobId::parse`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JobId(std::sync::Arc<str>);

impl Ord for JobId {
    /// The keys of a job's tasks share one allocation, so most comparisons in their indexes need not read the text.
    #[inline]
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        if std::sync::Arc::ptr_eq(&self.0, &other.0) {
            core::cmp::Ordering::Equal
        } else {
            self.0.cmp(&other.0)
        }
    }
}

impl PartialOrd for JobId {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl JobId {
    /// Longest id, in bytes.
    pub const LENGTH_MAX: usize = 63;

    /// Takes letters, digits, `_`, `-` and `.`; the first and the last must be a letter, a digit or `_`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let bytes = text.as_bytes();
        let first = *bytes.first()?;
        let last = *bytes.last()?;

        let inside = bytes.iter().all(|&byte| word(byte) || byte == b'-' || byte == b'.');
        (bytes.len() <= Self::LENGTH_MAX && word(first) && word(last) && inside).then(|| Self(text.into()))
    }

    /// The id as text.
    #[must_use]
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// One task of a job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskKey {
    /// The job.
    pub job: JobId,
    /// 0 to the number of tasks - 1.
    pub number: u32,
}

impl fmt::Display for TaskKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.job, self.number)
    }
}

/// One attempt of a task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttemptId {
    /// The task.
    pub task: TaskKey,
    /// The attempt's number.
    pub epoch: Epoch,
}

impl fmt::Display for AttemptId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}", self.task, self.epoch)
    }
}

/// A hash of the logical content of the state; the order of the changes that led to it makes no difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct StateHash(pub u128);
