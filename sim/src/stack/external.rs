//! External mode, with the simulated cluster as its etcd: several processes want the files of one master, and whoever holds the
//! lease writes them. The election, the lease and the files are the product's own. A plain map of the files is the truth.

use super::{
    Simulation, World,
    etcd::logins::password_of,
    programs::{self, Clock},
};
use crate::{oracle::Invariant, workloads::users};
use quorate_core::{key_error::KeyError, random::Rng, types::NodeId};
use quorate_net::{
    metastore::{ETCD_FULL, EtcdAccess, EtcdFiles, FileSizes, GuardedStore, Lease, MetastoreConfig, OUSTED},
    rt::{Duration, Notify, select, sleep},
};
use std::{collections::BTreeMap, io, sync::Arc};

/// The prefix of the keys.
const PREFIX: &str = "external";
const NAMES: [&str; 3] = ["a", "b", "c"];
/// So small that most writes have several pieces, and each listing several pages.
const SIZES: FileSizes = FileSizes { piece_bytes: 16, page_keys: 5 };

/// After how many changes a process reads its files back.
const READ_EVERY: u64 = 8;
/// Before one in so many changes, a process stands still until another has its files.
const STANDSTILL_ONE_IN: u64 = 12;

type Contents = BTreeMap<String, Vec<u8>>;

/// What the holders of the lease have done, by their fencing tokens.
pub(super) type Tenures = BTreeMap<i64, Tenure>;

pub(super) struct Tenure {
    /// The files that it found, and then the files after each change that it began.
    states: Vec<Contents>,
    /// The state up to which the changes have returned.
    acknowledged: usize,
    /// The last state that its successor has found complete.
    inherited: Option<usize>,
}

/// Whether `found` is `before`, plus a part of what was appended to get `after`.
fn is_between(before: &Contents, found: &Contents, after: &Contents) -> bool {
    let has_grown = |short: &Contents, long: &Contents| {
        short.keys().eq(long.keys())
            && short.values().zip(long.values()).all(|(short, long)| long.starts_with(short))
    };
    has_grown(before, found) && has_grown(found, after)
}

impl Tenure {
    /// The last of its states that these files can come from.
    fn explains(&self, found: &Contents) -> Option<usize> {
        let is_torn =
            |at: usize| self.states.get(at + 1).is_some_and(|next| is_between(&self.states[at], found, next));
        (self.acknowledged..self.states.len()).rev().find(|&at| self.states[at] == *found || is_torn(at))
    }
}

impl World {
    /// A process has read all files under its lease. Returns false if a later one has already done so.
    fn take_over_files(&mut self, token: i64, found: Contents) -> bool {
        if self.tenures.range(token..).next().is_some() {
            return false;
        }

        let (inherited, known) = match self.tenures.values_mut().next_back() {
            Some(last) => {
                last.inherited = last.explains(&found);
                (last.inherited.is_some(), last.states[last.acknowledged..].to_vec())
            }
            None => (found.is_empty(), Vec::new()),
        };
        self.ledger.check(Invariant::FilesKept, inherited, || {
            format!("token {token} finds {found:?}, and none of {known:?}")
        });

        self.count("the files in the metastore were taken over");
        self.tenures.insert(token, Tenure { states: vec![found], acknowledged: 0, inherited: None });
        true
    }

    /// A change has returned: no successor may have missed it.
    fn acknowledge_files(&mut self, token: i64) {
        let tenure = self.tenures.get_mut(&token).expect("it has taken over");
        tenure.acknowledged += 1;

        let is_kept = tenure.inherited.is_none_or(|inherited| inherited >= tenure.acknowledged);
        self.ledger.check(Invariant::FilesKept, is_kept, || {
            format!("token {token} writes after its successor has read")
        });
    }

    /// The token of the process that has taken the files over from the one with this token.
    fn successor_of(&self, token: i64) -> Option<i64> {
        self.tenures.keys().copied().find(|other| *other > token)
    }

    /// Checks that a process which trusts its lease has no successor.
    fn check_lease(&mut self, client: usize, lease: &Lease) {
        let successor = self.successor_of(lease.token());
        let is_trusted = lease.is_held() && !self.programs[&client].has_lost_time;

        self.ledger.check(Invariant::ActsAlone, !is_trusted || successor.is_none(), || {
            format!("token {} trusts its lease beside {successor:?}", lease.token())
        });
    }
}

impl Simulation {
    /// Runs one process: it waits for the lease, checks the files, and changes them until it fails or is asked to end.
    pub(super) async fn hold_files(self, client: usize, luck: u32, leave: Arc<Notify>) {
        let config = {
            let world = self.world();
            let login = users::root(&world.plan).map(|root| (root.user.clone(), password_of(&root.user)));
            let mut endpoints = world.endpoints();
            let first = luck as usize % endpoints.len();
            endpoints.rotate_left(first);

            let access = EtcdAccess { endpoints, tls: None, login };
            MetastoreConfig {
                access,
                prefix: PREFIX.to_owned(),
                node: NodeId(1),
                process: programs::name(client),
                ttl: 2,
            }
        };

        let failure = match Lease::acquire(config, SIZES, leave.notified()).await {
            Ok(None) => return,
            Err(why) => why,
            Ok(Some((lease, mut files))) => {
                let draws = &mut Rng::new(luck.into(), 0);
                let failure = select! {
                    () = leave.notified() => OUSTED.to_owned(),
                    Err(error) = self.work(client, &lease, &mut files, draws) => error.to_string(),
                };
                let _released = lease.release().await;
                failure
            }
        };

        // The etcd may refuse, but the files are never damaged, and never changed by anybody else.
        let is_expected =
            [OUSTED, ETCD_FULL, "etcdserver: ", "too much waits"].iter().any(|it| failure.contains(it))
                || KeyError::of(&failure).is_some();
        let mut world = self.world();
        world.event(&programs::name(client), "ends", || failure.clone());
        world.ledger.check(Invariant::FilesKept, is_expected, || failure.clone());
    }

    async fn work(
        &self,
        client: usize,
        lease: &Lease,
        files: &mut EtcdFiles<GuardedStore>,
        draws: &mut Rng,
    ) -> io::Result<()> {
        let mut contents = read_all(files).await?;
        if !self.world().take_over_files(lease.token(), contents.clone()) {
            return Err(io::Error::other(OUSTED));
        }

        // While it writes nothing, only the lease keeps its predecessor's late transactions out.
        sleep(Duration::from_millis([0, 0, 3_000][draws.range(0, 2) as usize])).await;

        for number in 0..u64::MAX {
            sleep(Duration::from_millis(draws.range(1, 250))).await;
            if draws.range(1, STANDSTILL_ONE_IN) == 1 {
                let clock = if draws.range(0, 1) == 0 { Clock::Runs } else { Clock::Stops };
                let token = lease.token();
                self.stand_still(client, clock, move |world| world.successor_of(token).is_some()).await;
            }
            self.world().check_lease(client, lease);

            let change = Change::draw(draws, &contents);
            change.apply_to(&mut contents);
            {
                let mut world = self.world();
                world.event(&programs::name(client), "files", || format!("{change:?}"));
                world.tenures.entry(lease.token()).and_modify(|it| it.states.push(contents.clone()));
            }

            change.carry_out(files).await?;
            self.world().acknowledge_files(lease.token());

            if number % READ_EVERY == 0 {
                let found = read_all(files).await?;
                self.world().ledger.check(Invariant::FilesKept, found == contents, || {
                    format!("{contents:?} is read as {found:?}")
                });
            }
        }
        Ok(())
    }
}

async fn read_all(files: &EtcdFiles<GuardedStore>) -> io::Result<Contents> {
    let mut contents = Contents::new();
    for name in files.names() {
        contents.insert(name.clone(), files.read(&name, 0, usize::MAX).await?);
    }
    Ok(contents)
}

/// One durable change of the files.
#[derive(Debug)]
enum Change {
    Create(&'static str),
    Remove(&'static str),
    Rename { from: &'static str, to: &'static str },
    Truncate { name: &'static str, size: usize },
    Write { name: &'static str, offset: usize, bytes: Vec<u8> },
}

impl Change {
    fn draw(draws: &mut Rng, contents: &Contents) -> Self {
        let place = draws.range(0, 2) as usize;
        let name = NAMES[place];
        let Some(size) = contents.get(name).map(Vec::len) else { return Self::Create(name) };

        let near_end = size.saturating_sub(draws.range(1, 8) as usize);
        let bytes = |draws: &mut Rng, count| Vec::from_iter((0..count).map(|_| draws.any() as u8));
        match draws.range(0, 11) {
            0 => Self::Remove(name),
            1 => Self::Rename { from: name, to: NAMES[(place + 1) % NAMES.len()] },
            2 | 3 if size > 0 => {
                Self::Truncate { name, size: size.saturating_sub(draws.range(1, 40) as usize) }
            }
            4 | 5 => Self::Write { name, offset: near_end, bytes: bytes(draws, 9) },
            _ => {
                let count = draws.range(1, 40);
                Self::Write { name, offset: size, bytes: bytes(draws, count) }
            }
        }
    }

    fn apply_to(&self, contents: &mut Contents) {
        match *self {
            Self::Create(name) => _ = contents.insert(name.to_owned(), Vec::new()),
            Self::Remove(name) => _ = contents.remove(name),
            Self::Rename { from, to } => {
                let file = contents.remove(from).unwrap_or_default();
                contents.insert(to.to_owned(), file);
            }
            Self::Truncate { name, size } => contents.entry(name.to_owned()).or_default().truncate(size),
            // What is overwritten is shorter than what is written.
            Self::Write { name, offset, ref bytes } => {
                contents.entry(name.to_owned()).or_default().splice(offset.., bytes.iter().copied());
            }
        }
    }

    async fn carry_out(&self, files: &mut EtcdFiles<GuardedStore>) -> io::Result<()> {
        match *self {
            Self::Create(name) => files.create(name).await,
            Self::Remove(name) => files.remove(name).await,
            Self::Rename { from, to } => files.rename(from, to).await,
            Self::Truncate { name, size } => {
                files.truncate(name, size as u64)?;
                files.sync(name).await
            }
            Self::Write { name, offset, ref bytes } => {
                files.write_at(name, offset as u64, bytes).await?;
                files.sync(name).await
            }
        }
    }
}
