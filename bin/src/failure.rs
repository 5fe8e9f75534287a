//! The error of a command: what was wrong, what would be right, and the exit code.

use std::{
    fmt,
    os::unix::process::ExitStatusExt as _,
    process::{ExitCode, ExitStatus},
};

/// The kinds of errors, each with its exit code. Scripts depend on the codes, so they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The cluster refused the request, or the operation failed.
    Refused,
    /// Wrong flags, an unknown key or an invalid value: the same call can never succeed.
    Usage,
    /// No master answered in time: the same call may succeed later.
    Unreachable,
    /// A comparison has found neither that all is equal, nor that anything differs.
    Undecided,
    /// The reader of stdout has closed it. The command ends quietly, as any filter does.
    ReaderGone,
    /// The command of `lock` or `elect` has failed, and `--child-exit-code` passes on this exit code.
    Child(u8),
}

impl Kind {
    /// The process's exit code.
    pub(crate) const fn exit_code(self) -> u8 {
        match self {
            Self::Refused => 1,
            Self::Usage => 2,
            Self::Unreachable => 3,
            Self::Undecided => 4,
            Self::ReaderGone => 0,
            Self::Child(code) => code,
        }
    }

    /// The name of the kind in JSON errors.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Usage => "usage",
            Self::Unreachable => "unreachable",
            Self::Undecided => "undecided",
            Self::ReaderGone => "reader-gone",
            Self::Child(_) => "child",
        }
    }
}

/// Why a command did not do what was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// The kind, which determines the exit code.
    pub(crate) kind: Kind,
    /// Names the field or object at fault, its value, and what would be right.
    pub(crate) message: String,
    /// What to do next.
    pub(crate) next: Option<String>,
    /// The JSON with which a user's application has rejected the request.
    pub(crate) rejection: Option<String>,
}

impl Failure {
    /// An error of the kind [`Kind::Refused`].
    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self { kind: Kind::Refused, message: message.into(), next: None, rejection: None }
    }

    /// An error of the kind [`Kind::Usage`].
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self { kind: Kind::Usage, message: message.into(), next: None, rejection: None }
    }

    /// An error of the kind [`Kind::Unreachable`].
    pub(crate) fn unreachable(message: impl Into<String>) -> Self {
        Self { kind: Kind::Unreachable, message: message.into(), next: None, rejection: None }
    }

    /// The error when stdout was closed.
    pub(crate) fn reader_gone() -> Self {
        Self {
            kind: Kind::ReaderGone,
            message: "nobody reads stdout any more".to_owned(),
            next: None,
            rejection: None,
        }
    }

    /// The error when a user's program has failed. If it `passes_code`, this process ends as a shell would report that end.
    pub(crate) fn child(program: impl fmt::Display, status: ExitStatus, passes_code: bool) -> Self {
        /// A shell reports the end by a signal as its number plus this.
        const SIGNALED: i32 = 128;
        debug_assert!(!status.success(), "{program} has not failed");

        let code = status.code().or_else(|| status.signal().map(|signal| SIGNALED + signal));
        let kind = match code.and_then(|code| u8::try_from(code).ok()) {
            Some(code) if passes_code => Kind::Child(code),
            _ => Kind::Refused,
        };
        Self { kind, message: format!("{program} has ended with {status}"), next: None, rejection: None }
    }

    /// Adds the next step.
    #[must_use]
    pub(crate) fn with_next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::refused(error.to_string())
    }
}

impl From<&Failure> for ExitCode {
    fn from(failure: &Failure) -> Self {
        Self::from(failure.kind.exit_code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_exit_code() {
        assert_eq!(Failure::refused("x").kind.exit_code(), 1);
        assert_eq!(Failure::usage("x").kind.exit_code(), 2);
        assert_eq!(Failure::unreachable("x").kind.exit_code(), 3);
    }
}
