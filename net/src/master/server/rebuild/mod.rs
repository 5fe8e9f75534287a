//! Rebuilds a data directory that does not open, with the state of another master. Its own master takes no part meanwhile.

mod source;

use crate::{
    dial::Credentials,
    errors::describe,
    master::{
        driver::{Channels, copies},
        security::Security,
    },
    shared::{
        limits::{BACKUP_STALL, BATCH_BYTES, CALL_TIMEOUT, REBUILD_PATIENCE, REBUILD_PAUSE, TORN_PATIENCE},
        rt::{self, Duration, Instant, timeout},
    },
    storage::{
        Disk, OpenError, Storage, StorageOptions, ValueMemory,
        damaged::{Damaged, Lost},
    },
};
use futures::future::join_all;
use quorate_core::{
    Config,
    contract::{HardState, LogPosition, Recovered},
    state::Members,
    types::{Index, Term},
};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, state_copies_client::StateCopiesClient},
};
use source::Source;
use std::{collections::BTreeSet, fmt::Display, sync::Arc};

struct Rebuild {
    directory: Damaged,
    options: StorageOptions,
    peers: Channels,
    /// All peer addresses at which other masters may be.
    addresses: BTreeSet<String>,
}

/// Tries to rebuild a directory that has not opened with this error. Returns whether to open it again; if not, the log says why.
#[cfg_attr(not(madsim), expect(unreachable_pub, reason = "the simulator calls it"))]
pub async fn rebuild(
    disk: Arc<dyn Disk>,
    error: &OpenError,
    config: &Config,
    security: &Security,
    (options, memory): (StorageOptions, Option<ValueMemory>),
) -> bool {
    let cause = error.clone();
    let examine = move || Damaged::of(disk, &cause, memory).map(|it| (it.snapshots.last_members(), it));
    let Some((members, directory)) = rt::blocking(examine).await.flatten() else { return false };

    Rebuild::new(directory, members.as_ref(), config, security, options).run(&found(error)).await
}

/// Tries to rebuild a directory that has opened, but may be of no use as it is. Returns whether it must be opened again.
#[cfg_attr(not(madsim), expect(unreachable_pub, reason = "the simulator calls it"))]
pub async fn rebuild_if_needed(
    log: &Storage,
    recovered: &Recovered,
    config: &Config,
    security: &Security,
    options: StorageOptions,
) -> bool {
    let was_stuck = log.snapshots().value_directory().take_stuck_note().unwrap_or_else(|error| {
        tracing::warn!(%error, "it is not known whether the last run has ended at a lost value");
        false
    });
    if rebuild_if_cut_short(log, recovered, config, security, options).await {
        return true;
    }
    let Some(snapshot) = recovered.snapshot.as_ref().filter(|_| was_stuck) else { return false };

    let lost = Lost::State(snapshot.at.index.next().max(recovered.hard_state.commit));
    let directory = Damaged { lost, identity: log.identity(), snapshots: log.snapshots() };
    let rebuild = Rebuild::new(directory, snapshot.state.members(), config, security, options);

    // Even a rebuild that fails may have stored a snapshot.
    rebuild.run("the log needs a value that no master has given back").await;
    true
}

/// If the end of the log was unreadable, asks the other masters whether it has acknowledged more than it holds,
/// and if so tries a rebuild. Their silence proves nothing, so an uncertain tail stays uncertain.
async fn rebuild_if_cut_short(
    log: &Storage,
    recovered: &Recovered,
    config: &Config,
    security: &Security,
    options: StorageOptions,
) -> bool {
    if log.torn.is_none() && !log.is_tail_uncertain {
        return false;
    }
    let snapshot = recovered.snapshot.as_ref();
    let last = recovered.entries.last().map_or(recovered.start.index, |entry| entry.index);
    let held = (recovered.hard_state.term.0, snapshot.map_or(last, |it| it.at.index.max(last)).0);

    let directory = Damaged { lost: Lost::Log, identity: log.identity(), snapshots: log.snapshots() };
    let mut rebuild =
        Rebuild::new(directory, snapshot.and_then(|it| it.state.members()), config, security, options);
    let answers = rebuild.ask_all(false, TORN_PATIENCE).await;

    let mut seen = answers.iter().flat_map(|(_, peer)| &peer.seen);
    if !seen.any(|it| it.storage == log.identity().storage.0 && (it.term, it.index) > held) {
        return false;
    }

    // Even a rebuild that fails may have begun a new log.
    rebuild.run(&format!("the log after entry {last}, which was acknowledged")).await;
    true
}

/// The damage, without the advice for a directory that stays damaged.
fn found(error: &OpenError) -> String {
    match error {
        OpenError::Corrupt { file, offset, what, .. } => format!("{file} at byte {offset}: {what}"),
        OpenError::Lost { file, what, .. } => format!("{file} {what}"),
        other => other.to_string(),
    }
}

impl Rebuild {
    fn new(
        directory: Damaged,
        members: Option<&Members>,
        config: &Config,
        security: &Security,
        options: StorageOptions,
    ) -> Self {
        let others = config.members.iter().filter(|(node, _)| **node != config.node);
        let mut rebuild = Self {
            directory,
            options,
            peers: Channels::new(CALL_TIMEOUT, Credentials::from(security.to_peers.clone())),
            addresses: others.map(|(_, address)| address.peer.clone()).collect(),
        };

        rebuild.learn(members.map(Members::record).as_ref());
        rebuild
    }

    async fn run(mut self, damage: &str) -> bool {
        if self.addresses.is_empty() {
            return false;
        }

        tracing::error!(
            damage,
            "the data directory is damaged: the other masters are asked for the state; look at the disk"
        );
        let until = Instant::now() + REBUILD_PATIENCE;
        loop {
            match self.attempt().await {
                Ok(()) => return true,
                Err(why) if Instant::now() >= until => {
                    tracing::error!(why, "the data directory is not rebuilt");
                    return false;
                }
                Err(_) => rt::sleep(REBUILD_PAUSE).await,
            }
        }
    }

    fn learn(&mut self, members: Option<&pb::Membership>) {
        let all = members.iter().flat_map(|members| &members.members);
        let others = all.filter(|member| member.id != self.directory.identity.node.0);
        self.addresses.extend(others.map(|member| member.peer_address.clone()));
    }

    /// The answers that come in time, each with its address.
    async fn ask_all(&mut self, confirm: bool, patience: Duration) -> Vec<(String, v2::CopyDescription)> {
        let cluster = self.directory.identity.cluster;
        let asked = self
            .addresses
            .iter()
            .map(|address| timeout(patience, copies::ask(&self.peers, address, cluster, confirm)));
        let answers = self.addresses.iter().zip(join_all(asked).await);
        let answers =
            Vec::from_iter(answers.filter_map(|(address, answer)| Some((address.clone(), answer?.ok()?))));

        for (_, peer) in &answers {
            self.learn(peer.members.as_ref());
        }
        answers
    }

    async fn attempt(&mut self) -> Result<(), String> {
        let Damaged { lost, identity, .. } = self.directory;
        let answers = self.ask_all(lost == Lost::Log, REBUILD_PATIENCE).await;

        let mut failures = Vec::new();
        for source in source::choose(identity, lost, &answers)? {
            match self.take(&source).await {
                Ok(()) => return Ok(()),
                Err(why) => failures.push(format!("{}: {why}", source.address)),
            }
            self.peers.forget(&source.address);
            self.on_disk(|directory| directory.snapshots.drop_transfer()).await?;
        }
        Err(failures.join("; "))
    }

    async fn take(&self, source: &Source) -> Result<(), String> {
        let bytes = source.disk_bytes;
        if let Some(lack) = self.on_disk(move |directory| directory.make_room(bytes)).await? {
            return Err(format!("its state {lack}"));
        }

        let at = self.fetch(source).await?;
        if let Some((promised, voters)) = source.promises.clone() {
            let hard_state = HardState { commit: at.index, ..promised };
            let options = self.options;
            self.on_disk(move |directory| directory.restart_log(at, hard_state, voters, options)).await?;
        }

        tracing::warn!(from = source.address, index = %at.index, "the data directory is rebuilt");
        Ok(())
    }

    /// Stores the state of a source as a snapshot, and returns its position.
    async fn fetch(&self, source: &Source) -> Result<LogPosition, String> {
        let stalled = || format!("nothing came within {BACKUP_STALL:?}");
        let failed = |status| describe(&status);

        let mut peer =
            StateCopiesClient::new(self.peers.get(&source.address)?).max_decoding_message_size(BATCH_BYTES);
        let cluster = self.directory.identity.cluster.0;
        let request = message!(v2::FetchCopyRequest { cluster: cluster, index: source.index.0 });
        let mut chunks = timeout(BACKUP_STALL, peer.fetch(request))
            .await
            .ok_or_else(stalled)?
            .map_err(failed)?
            .into_inner();

        let mut number = 0;
        while let Some(chunk) =
            timeout(BACKUP_STALL, chunks.message()).await.ok_or_else(stalled)?.map_err(failed)?
        {
            let v2::CopyChunk { term, index, data, last, .. } = chunk;
            let at = LogPosition { term: Term(term), index: Index(index) };
            if !source.admits(at) {
                return Err(format!("it has not applied entry {} in time", source.index));
            }

            self.on_disk(move |directory| directory.snapshots.store_chunk(at, number, &data, last)).await?;
            if last {
                return Ok(at);
            }
            number += 1;
        }
        Err("its state is cut short".to_owned())
    }

    async fn on_disk<T: Send + 'static, E: Display>(
        &self,
        work: impl FnOnce(&Damaged) -> Result<T, E> + Send + 'static,
    ) -> Result<T, String> {
        let directory = self.directory.clone();
        rt::blocking(move || work(&directory).map_err(|error| error.to_string()))
            .await
            .ok_or("the master stops")?
    }
}
