//! The facts about sources that the messages of `quorate.v1` have no field for, and how those messages carry them all the same.
//! Released programs and stored records depend on these encodings. Nothing new is encoded in this way.

use crate::v1 as pb;

impl pb::source_config::Upstream {
    /// The server, unless this is a file.
    #[must_use]
    pub const fn server(&self) -> Option<&pb::MysqlUpstream> {
        match self {
            Self::File(_) => None,
            Self::Mysql(server) => Some(server),
            Self::MysqlTls(it) => it.server.as_ref(),
        }
    }

    /// The files for TLS, if the server is behind it.
    #[must_use]
    pub fn tls(&self) -> Option<&pb::TlsUpstream> {
        if let Self::MysqlTls(it) = self { Some(it) } else { None }
    }
}

impl pb::Subtask {
    /// Whether the subtask's target is a database, as feature level 9 decides it: only tasks from a file count. Prefer
    /// `quorate_core::state::TargetKind`, which knows those of DM's OpenAPI too.
    #[must_use]
    pub fn has_database(&self) -> bool {
        self.target.is_empty() && self.config.starts_with(r#"{"migration":"#)
    }
}
