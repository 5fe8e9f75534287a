//! What the rehearsal of a swap asks of an etcd that still runs. It only reads.

use super::{ImportError, SourceConnector, source::Source};
use crate::ClientError;
use quorate_proto::etcd::{Member, MemberListRequest, cluster_client::ClusterClient};
use std::{fmt, io};

/// One member of an etcd.
pub struct RunningMember {
    source: Source,
    id: u64,
}

impl RunningMember {
    /// Connects with a linearizable read, so the member then has all that was committed before.
    ///
    /// # Errors
    /// It does not answer, or refuses the login.
    pub async fn open(connector: SourceConnector) -> Result<Self, ClientError> {
        let (source, counted) = Source::open(connector).await?;
        Ok(Self { source, id: counted.header.unwrap_or_default().member_id })
    }

    /// The id of the member that has answered.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Its revision, once it has all that is committed by now.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn revision(&self) -> Result<i64, ClientError> {
        Ok(self.source.count(0).await?.1)
    }

    /// All members of its cluster.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn members(&self) -> Result<Vec<Member>, ClientError> {
        let list =
            |channel| async { ClusterClient::new(channel).member_list(MemberListRequest::default()).await };
        Ok(self.source.call_etcd(list).await?.members)
    }

    /// Writes its backup to a file.
    ///
    /// # Errors
    /// The backup is refused or breaks off, or the file cannot be written.
    pub async fn save(&self, file: &mut impl io::Write) -> Result<(), ImportError> {
        self.source.save(file).await
    }
}

impl fmt::Debug for RunningMember {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("RunningMember").field("id", &self.id).finish_non_exhaustive()
    }
}
