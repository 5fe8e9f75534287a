//! The call `Defragment`: when it is answered, no value file of this master has a value that was compacted before.

use super::{Answer, Etcd, Repeat, error, status};
use crate::{
    master::{lanes::Work, messages::Asked},
    shared::{
        limits::{ETCD_LEADERLESS, PURGE_POLL, PURGE_STUCK},
        rt::{self, Instant},
    },
    storage::values::purge::{Purge, Stage},
};
use quorate_core::{
    key_error::KeyError,
    level::{V2_LEVEL, VALUE_FILES_LEVEL},
    types::Index,
};
use quorate_proto::{
    etcd::{DefragmentRequest, DefragmentResponse},
    v1 as pb, v2,
};
use std::sync::Arc;
use tonic::Status;

impl Etcd {
    /// The answer has no header, like etcd's.
    pub(super) async fn defragment(self: Arc<Self>, _: DefragmentRequest) -> Answer<DefragmentResponse> {
        self.permit(|rights| rights.root()).await?;
        self.freed().await?;

        // Nothing can be written without a leader, but this master's own files can still be rewritten.
        let is_cut_off = self.standing().leaderless.is_some_and(|since| since.elapsed() >= ETCD_LEADERLESS);
        if self.standing().level >= V2_LEVEL && !is_cut_off {
            self.free_compacted_revision().await?;
        }

        let index = self.fresh_state().await?.index();
        rt::spawn(async move { self.purge(index).await }).await.map_err(|_| error(KeyError::Stopped))??;
        Ok(DefragmentResponse::default())
    }

    /// An operator compacts at the revision of the last delete, whose changes keep all that was deleted.
    async fn free_compacted_revision(&self) -> Answer<()> {
        let request = || Asked::v2(v2::FreeCompactedRequest::default());
        while self.ask_as::<pb::KeysRequest>(request, Repeat::Harmless).await.map_err(status)?.changed {}
        Ok(())
    }

    /// Has the files rewritten that keep what was freed up to an entry. That goes on if the caller leaves.
    async fn purge(&self, index: Index) -> Answer<()> {
        let node = &self.api.node;
        let Some(values) = node.view().values() else { return Ok(()) };
        values.want_purge(index);

        let mut moved_at = Instant::now();
        let mut left_before = 0;
        while self.standing().level >= VALUE_FILES_LEVEL {
            let Purge { stage, obstacle, files_left, .. } = values.purge();
            if core::mem::replace(&mut left_before, files_left) != files_left {
                moved_at = Instant::now();
            }

            match obstacle {
                _ if stage == Stage::Idle => break,
                _ if node.lanes().is_closed() => return Err(error(KeyError::Stopped)),
                Some(why) if stage == Stage::GivenUp || moved_at.elapsed() > PURGE_STUCK => {
                    values.give_up_purge(why.clone());
                    return Err(Status::failed_precondition(format!(
                        "the defragmentation cannot go on: {why}"
                    )));
                }
                Some(_) => {}
                None => moved_at = Instant::now(),
            }

            if !matches!(stage, Stage::Sweeping(_)) {
                node.lanes().urgent(Work::CheckpointWanted).await;
            }
            rt::sleep(PURGE_POLL).await;
        }
        Ok(())
    }
}
