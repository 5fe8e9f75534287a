//! Reads the nested messages of sources and subtasks. An absent message reads as its default.

mod compat;

use crate::v1::{self as pb, Stage};

impl pb::Source {
    /// The source's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.config.as_ref().map_or("", |config| &config.name)
    }

    /// The source's path, or its server as `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        match (self.upstream(), self.server()) {
            (Some(pb::source_config::Upstream::File(it)), _) => it.path.clone(),
            (_, Some(it)) => format!("{}:{}", it.host, it.port),
            (_, None) => String::new(),
        }
    }

    /// The source's server, unless it is a file.
    #[must_use]
    pub fn server(&self) -> Option<&pb::MysqlUpstream> {
        self.upstream()?.server()
    }

    /// Where the source's data comes from.
    #[must_use]
    pub fn upstream(&self) -> Option<&pb::source_config::Upstream> {
        self.config.as_ref()?.upstream.as_ref()
    }
}

impl pb::source_config::Upstream {
    /// The kind of upstream, as a source's file names it.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::File(_) => "file",
            Self::Mysql(_) | Self::MysqlTls(_) => "mysql",
        }
    }
}

impl pb::Subtask {
    /// The stage that the subtask's migration worker has reported.
    #[must_use]
    pub fn stage(&self) -> Stage {
        self.observed.as_ref().map_or(Stage::New, pb::Observed::stage)
    }

    /// See [`pb::SourceStatus::lacks_beginning`].
    #[must_use]
    pub fn lacks_beginning_in(&self, source: &pb::Source) -> bool {
        let is_server = source.server().is_some();
        let follows = self.mode() <= pb::TaskMode::Incremental && self.expected() == Stage::Running;
        is_server && follows && self.from.is_empty() && !self.begun
    }

    /// Whether the subtask's load is still to be done.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        matches!(self.mode(), pb::TaskMode::Full | pb::TaskMode::All) && !self.loaded
    }
}

impl pb::SourceStatus {
    /// Whether a subtask of this source is to begin at the end of a server's log, and no migration worker has looked yet where
    /// that is.
    #[must_use]
    pub fn lacks_beginning(&self, subtask: &pb::Subtask) -> bool {
        self.source.as_ref().is_some_and(|source| subtask.lacks_beginning_in(source))
    }
}

impl Stage {
    /// The stage's name, as DM writes it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unspecified | Self::New => "New",
            Self::Running => "Running",
            Self::Paused => "Paused",
            Self::Stopped => "Stopped",
            Self::Finished => "Finished",
        }
    }
}

impl pb::WorkerStage {
    /// The stage's name, as DM writes it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unspecified | Self::Offline => "offline",
            Self::Free => "free",
            Self::Relay => "relay",
            Self::Bound => "bound",
        }
    }
}

impl pb::TaskMode {
    /// The mode's name, as DM writes it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unspecified | Self::Incremental => "incremental",
            Self::Full => "full",
            Self::All => "all",
        }
    }
}
