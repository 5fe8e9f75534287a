//! What one caller may do. Every right is a right to keys: the right to jobs, for example, is the right to `/_frame/jobs/`. So
//! etcd's tools can grant all rights, and nobody reads a record who may not ask for the thing itself.

mod ranges;

use super::{
    Area,
    store::{End, Space, Span, Store, Version},
};
use crate::{
    key_error::KeyError,
    limits::{FRAME_PREFIX, SHOWN_KEY_BYTES},
    state::boxed::BoxedMap,
};
use bytes::Bytes;
use core::fmt::Display;
use quorate_proto::{
    etcd::{RangeRequest, prefix_end},
    v1 as pb,
};
use ranges::Ranges;
use std::sync::Arc;

/// Allowed, or the refusal that names the missing right.
pub(crate) type Verdict = Result<(), pb::Refusal>;

/// The kind of access that a right allows. Neither includes the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// To see.
    Read,
    /// To change.
    Write,
}

impl Mode {
    pub(crate) const fn verb(self) -> &'static str {
        if matches!(self, Self::Read) { "read" } else { "write" }
    }
}

/// Declares the areas that rights are granted to, each with the name that its keys and the command line have for it.
macro_rules! areas {
    ($($(#[$doc:meta])* $area:ident = $name:literal;)*) => {
        /// Quorate's own things, as rights are granted to them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Area {
            $($(#[$doc])* $area,)*
        }

        impl Area {
            /// All areas, in their order, with their names.
            pub const ALL: [(&str, Self); [$($name),*].len()] = [$(($name, Self::$area)),*];
        }
    };
}

pub(crate) use areas;

impl Area {
    const fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }

    /// The key that stands for the thing of this name; for an empty name, the prefix of all.
    #[must_use]
    pub fn key(self, name: &str) -> Bytes {
        [FRAME_PREFIX, self.name().as_bytes(), b"/", name.as_bytes()].concat().into()
    }
}

/// The rights of a caller who is logged in. Each method refuses with what is missing.
#[derive(Clone, Copy, Debug)]
pub struct Rights<'a> {
    pub(super) roles: &'a Roles,
    pub(super) name: &'a str,
    /// `None` if the name in a certificate is that of no user.
    pub(super) user: Option<&'a pb::User>,
    /// The caller has logged in with a password, and not with a certificate.
    pub(super) by_password: bool,
    /// Every check passes.
    pub(super) unlimited: bool,
}

impl Rights<'_> {
    /// Passes if the caller is unlimited, or is a user for whom `holds` is true. `what` says what the user lacks.
    pub(crate) fn require<D: Display>(
        &self,
        holds: impl FnOnce() -> bool,
        what: impl FnOnce() -> D,
    ) -> Verdict {
        let name = self.name;
        match self.user {
            _ if self.unlimited => Ok(()),
            None => Err(KeyError::Denied
                .about(format_args!("the certificate is that of {name:?}, and there is no such user"))),
            Some(_) if holds() => Ok(()),
            Some(_) => Err(KeyError::Denied.about(format_args!("user {name:?} {}", what()))),
        }
    }

    /// Requires any user.
    pub fn user(&self) -> Verdict {
        self.require(|| true, || "")
    }

    /// Requires the role root.
    pub fn root(&self) -> Verdict {
        self.require(|| false, || "does not have the role root")
    }

    /// Requires the right to all things of an area.
    pub fn area(&self, mode: Mode, area: Area) -> Verdict {
        let all = |key| Span::of(&key, &prefix_end(&key));
        self.require(
            || self.covers(mode, &all(area.key(""))),
            || format!("may not {} all {}", mode.verb(), area.name()),
        )
    }

    /// Requires `read simulations`. No record has this prefix, so the permission opens nothing else.
    pub(crate) fn simulations(&self) -> Verdict {
        let key = Bytes::from_static(b"/_frame/simulations/");
        self.require(
            || self.covers(Mode::Read, &Span::of(&key, &prefix_end(&key))),
            || "may not read simulations",
        )
    }

    /// Requires `read backups`. No record has this prefix, so the permission opens nothing else.
    ///
    /// # Errors
    /// The caller lacks the permission.
    pub fn backups(&self) -> Verdict {
        let key = Bytes::from_static(b"/_frame/backups/");
        self.require(
            || self.covers(Mode::Read, &Span::of(&key, &prefix_end(&key))),
            || "may not read backups",
        )
    }

    /// Requires the right to all records of the application: `Read` for queries, and `Write` for commands.
    pub(crate) fn application(&self, mode: Mode) -> Verdict {
        let key = Bytes::from_static(b"/_frame/application/");
        self.require(
            || self.covers(mode, &Span::of(&key, &prefix_end(&key))),
            || format!("may not {} the application", mode.verb()),
        )
    }

    /// Requires the right to one job.
    pub(crate) fn job(&self, mode: Mode, id: &str) -> Verdict {
        let covers = || self.covers(mode, &Span::of(&Area::Jobs.key(id), &Bytes::new()));
        self.require(covers, || format!("may not {} the job {}", mode.verb(), shown(id.as_bytes(), b"")))
    }

    /// Requires the right to all keys of a range, whether they exist or not.
    pub(in crate::state) fn keys(&self, mode: Mode, key: &Bytes, end: &Bytes) -> Verdict {
        self.require(
            || self.covers(mode, &Span::of(key, end)),
            || format!("may not {} {}", mode.verb(), shown(key, end)),
        )
    }

    /// Requires the right to one key, whether it exists or not.
    pub(in crate::state) fn key(&self, mode: Mode, key: &Bytes) -> Verdict {
        self.keys(mode, key, &Bytes::new())
    }

    /// Requires the right to at least one key with this prefix. That is enough for a list, which leaves out the other keys.
    pub(in crate::state) fn some_keys(&self, mode: Mode, prefix: &Bytes) -> Verdict {
        let all = RangeRequest::prefix(prefix.clone());
        let span = Span::of(&all.key, &all.range_end);

        let has_some = || {
            self.covers(mode, &span)
                || self.first_from(mode, span.space, &span.start).is_some_and(|key| span.reaches(key))
        };
        self.require(has_some, || format!("may not {} {}", mode.verb(), shown(&all.key, &all.range_end)))
    }

    /// Requires the right to at least one thing of an area.
    pub(in crate::state) fn part_of(&self, mode: Mode, area: Area) -> Verdict {
        self.some_keys(mode, &area.key("")).or_else(|_| self.area(mode, area))
    }

    /// The keys of a store that the caller may read, from `from` on. Forbidden keys are skipped by a search, however many there
    /// are.
    pub(in crate::state) fn readable<'a>(
        &'a self,
        store: &'a Store,
        space: Space,
        from: &[u8],
    ) -> impl Iterator<Item = &'a Version> + use<'a> {
        let mut items = store.from(from);
        core::iter::from_fn(move || {
            loop {
                let item = items.next()?;
                if self.unlimited {
                    return Some(item);
                }
                match self.first_from(Mode::Read, space, item.key())? {
                    first if first == item.key() => return Some(item),
                    first => items = store.from(first),
                }
            }
        })
    }

    /// The first key, from `key` on, that any role of the caller permits.
    fn first_from<'a>(&'a self, mode: Mode, space: Space, key: &'a [u8]) -> Option<&'a [u8]> {
        let roles = self.user?.roles.iter().filter_map(|name| self.roles.get(name));
        roles.filter_map(|role| role.ranges(mode).first_from(space, key)).min()
    }

    /// The same caller without limits, if it may read all keys with this prefix anyway, such as the public records.
    pub(in crate::state) fn for_prefix(self, prefix: &Bytes) -> Self {
        let all = RangeRequest::prefix(prefix.clone());
        Self { unlimited: self.covers(Mode::Read, &Span::of(&all.key, &all.range_end)), ..self }
    }

    /// Requires the right to all keys of a lease. Looks at only one key in each range of the roles, so that a put costs the same
    /// however many keys the lease has.
    pub(crate) fn lease(&self, mode: Mode, store: &Store, lease: i64) -> Verdict {
        let covers = || {
            let mut from = Bytes::new();
            while let Some(key) = store.key_of_lease(lease, from) {
                match self.end_from(mode, Space::User, key) {
                    Some(End::Before(end)) => from = end.clone(),
                    end => return end.is_some(),
                }
            }
            true
        };

        self.require(covers, || format!("may not {} all keys of lease {lease:x}", mode.verb()))
    }

    /// Whether the ranges of all roles together leave no gap in a span.
    pub(crate) fn covers(&self, mode: Mode, span: &Span) -> bool {
        if self.unlimited || (mode == Mode::Read && is_public(span)) {
            return true;
        }

        let mut from = &span.start;
        loop {
            match self.end_from(mode, span.space, from) {
                Some(End::Before(end)) if span.reaches(end) => from = end,
                end => return end.is_some(),
            }
        }
    }

    /// The farthest end among the caller's ranges that contain `key`.
    fn end_from(&self, mode: Mode, space: Space, key: &[u8]) -> Option<&End> {
        let roles = self.user?.roles.iter().filter_map(|name| self.roles.get(name));
        roles.filter_map(|role| role.ranges(mode).end_from(space, key)).max()
    }
}

/// Whether a span has only records that everybody may read, because they say no more than the status of a master.
fn is_public(span: &Span) -> bool {
    let is_setting = span.end == End::Single && (span.start == "level" || span.start == "key-limits");
    span.space == Space::System && (is_setting || span.stem().starts_with(b"alarms/"))
}

/// All roles, by their names.
pub(crate) type Roles = BoxedMap<String, Arc<Role>>;

/// A role, with its permissions merged for searching.
#[derive(Debug, PartialEq)]
pub(crate) struct Role {
    pub(crate) record: pb::UserRole,
    readable: Ranges,
    writable: Ranges,
}

impl Role {
    pub(crate) fn new(record: pb::UserRole) -> Self {
        let readable = Ranges::of(&record.permissions, Mode::Read);
        let writable = Ranges::of(&record.permissions, Mode::Write);
        Self { record, readable, writable }
    }

    const fn ranges(&self, mode: Mode) -> &Ranges {
        match mode {
            Mode::Read => &self.readable,
            Mode::Write => &self.writable,
        }
    }
}

/// Formats a key or a range of keys on one line, for refusals and the audit log.
pub(crate) fn shown(key: &[u8], end: &[u8]) -> String {
    let quoted = |key: &[u8]| {
        let (first, rest) = key.split_at(key.len().min(SHOWN_KEY_BYTES));
        format!("'{}{}'", first.escape_ascii(), if rest.is_empty() { "" } else { "..." })
    };

    match end {
        [] => quoted(key),
        [0] => format!("all from {}", quoted(key)),
        _ if *end == prefix_end(key) => format!("all that begin with {}", quoted(key)),
        _ => format!("all from {} up to {}", quoted(key), quoted(end)),
    }
}
