//! Reads the nested messages of sources and subtasks. One that is absent reads as its default.

use crate::v1::{self as pb, Stage};

impl pb::Source {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.config.as_ref().map_or("", |config| &config.name)
    }

    /// Its path, or its server as `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        match self.upstream() {
            Some(pb::source_config::Upstream::File(it)) => it.path.clone(),
            Some(pb::source_config::Upstream::Mysql(it)) => format!("{}:{}", it.host, it.port),
            None => String::new(),
        }
    }

    /// Where its data comes from.
    #[must_use]
    pub fn upstream(&self) -> Option<&pb::source_config::Upstream> {
        self.config.as_ref()?.upstream.as_ref()
    }
}

impl pb::source_config::Upstream {
    /// As a source's file has it.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::File(_) => "file",
            Self::Mysql(_) => "mysql",
        }
    }
}

impl pb::Subtask {
    /// The stage that its worker has reported.
    #[must_use]
    pub fn stage(&self) -> Stage {
        self.observed.as_ref().map_or(Stage::New, pb::Observed::stage)
    }

    /// See [`pb::SourceStatus::lacks_beginning`].
    #[must_use]
    pub fn lacks_beginning_in(&self, source: &pb::Source) -> bool {
        let is_server = matches!(source.upstream(), Some(pb::source_config::Upstream::Mysql(_)));
        let follows = self.mode() <= pb::TaskMode::Incremental && self.expected() == Stage::Running;
        is_server && follows && self.from.is_empty() && !self.begun
    }

    /// Whether its load is still to be done.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        matches!(self.mode(), pb::TaskMode::Full | pb::TaskMode::All) && !self.loaded
    }
}

impl pb::SourceStatus {
    /// Whether a subtask of it is to begin at the end of a server's log, and no worker has looked yet where that is.
    #[must_use]
    pub fn lacks_beginning(&self, subtask: &pb::Subtask) -> bool {
        self.source.as_ref().is_some_and(|source| subtask.lacks_beginning_in(source))
    }
}

impl Stage {
    /// As DM writes it.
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
    /// As DM writes it.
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
    /// As DM writes it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unspecified | Self::Incremental => "incremental",
            Self::Full => "full",
            Self::All => "all",
        }
    }
}
