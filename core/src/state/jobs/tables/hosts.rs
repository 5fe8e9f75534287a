//! The executors that can run applied jobs: what each has free, and indexes over those that take tasks.

use crate::{
    level::V2_LEVEL,
    offer::{self, Offer, SLOTS},
    state::{
        boxed::{BoxedMap, BoxedSet},
        jobs::states::is_closed,
        records::{Delta, index, set},
    },
    types::ExecutorId,
};
use imbl::{OrdMap, OrdSet};
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// A name, a number to sort by, and the executor.
type Listing = OrdSet<(Arc<str>, u64, ExecutorId)>;

/// One resource of an executor.
#[derive(Clone, Debug, PartialEq)]
struct Stock {
    name: Arc<str>,
    total: u64,
    used: u64,
}

/// An executor as placement sees it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Host {
    pub(crate) record: Arc<pb::Executor>,
    pub(crate) offer: Arc<Offer>,
    /// The newest feature level whose options the executor knows, if it has said so.
    level: Option<u32>,
    /// Whether the executor has a durable identity, and therefore knows the job options of feature level 11.
    pub(crate) has_identity: bool,
    /// The executor's own labels as `name=value`; the labels of its projects, or the empty tag if it takes all jobs; and the
    /// name of the label for containers, if it has that.
    tags: Arc<[Arc<str>]>,
    stocks: Vec<Stock>,
}

impl Host {
    /// Whether the executor knows the options in a job's tail. An older one would start the task without them.
    pub(crate) fn reads_tails(&self) -> bool {
        self.level.is_some_and(|level| level >= V2_LEVEL)
    }

    pub(crate) fn id(&self) -> ExecutorId {
        ExecutorId(self.record.id)
    }

    /// Whether the executor takes the jobs of a project. The empty name means no project.
    pub(crate) fn serves(&self, project: &str) -> bool {
        let projects = &self.offer.projects;
        projects.is_empty() || projects.iter().any(|it| it == project)
    }

    /// How much the executor has of a resource in all.
    pub(crate) fn total(&self, name: &str) -> u64 {
        self.stock(name).map_or(0, |stock| stock.total)
    }

    /// How much of a resource is free.
    pub(crate) fn free(&self, name: &str) -> u64 {
        self.stock(name).map_or(0, |stock| stock.total.saturating_sub(stock.used))
    }

    fn stock(&self, name: &str) -> Option<&Stock> {
        self.stocks.iter().find(|stock| *stock.name == *name)
    }

    /// The used share of the resource that is most used, in thousandths.
    pub(crate) fn load(&self) -> u64 {
        self.stocks
            .iter()
            .map(|stock| stock.used.saturating_mul(1_000).div_ceil(stock.total.max(1)))
            .max()
            .unwrap_or(0)
    }
}

/// All hosts. The two indexes list only hosts that take tasks and have a free slot.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Hosts {
    all: OrdMap<ExecutorId, Host>,
    /// For each tag, the least loaded host first.
    by_tag: Listing,
    /// For each resource, the host with the most free first: the number is the bitwise complement of the free amount.
    by_free: Listing,
    /// The level of each executor that has named one, be it a host or not.
    pub(crate) levels: BoxedMap<ExecutorId, u32>,
    identities: BoxedSet<ExecutorId>,
}

impl Hosts {
    /// Follows an executor's record that was put or deleted. Its tags and stocks change only in a takeover.
    pub(crate) fn executor_changed(&mut self, id: ExecutorId, new: Option<&Arc<pb::Executor>>) {
        let old = self.take(id);
        let Some(record) = new.cloned() else { return };
        let used = match old {
            Some(old) if (old.record.slots, &old.record.labels) == (record.slots, &record.labels) => {
                return self.add(Host { record, ..old });
            }
            Some(old) => old.stocks,
            None => Vec::new(),
        };

        let Some(mut host) = self.build(record) else { return };
        for stock in &mut host.stocks {
            stock.used = used.iter().find(|old| old.name == stock.name).map_or(0, |old| old.used);
        }
        self.add(host);
    }

    /// An idle host for an executor. An older executor would ignore the options of applied jobs, and so is none.
    pub(crate) fn build(&self, record: Arc<pb::Executor>) -> Option<Host> {
        let offer = Offer::of(&record)?;
        let id = ExecutorId(record.id);

        let own = record.labels.iter().filter(|label| !label.name.starts_with(offer::PREFIX));
        let mut tags = Vec::from_iter(own.map(|label| format!("{}={}", label.name, label.value).into()));
        tags.extend(offer.projects.iter().map(|project| offer::dedication(project).name.into()));
        tags.extend(offer.projects.is_empty().then(Arc::default));
        tags.extend(offer.runs_containers.then(|| offer::CONTAINERS.into()));

        let amounts = offer::amounts(&record).chain([(SLOTS, record.slots.into())]);
        let stocks = amounts.map(|(name, total)| Stock { name: name.into(), total, used: 0 }).collect();
        let level = self.levels.get(&id).copied();
        let has_identity = self.identities.contains(&id);
        Some(Host { record, offer: Arc::new(offer), level, has_identity, tags: tags.into(), stocks })
    }

    /// Like [`level_changed`](Self::level_changed), for the record of an executor's identity.
    pub(crate) fn identity_changed(&mut self, id: ExecutorId, exists: bool) {
        index(&mut self.identities, id, Delta::add_if(exists));
        if let Some(host) = self.all.get_mut(&id) {
            host.has_identity = exists;
        }
    }

    /// Follows the record of an executor's level, which was put or deleted. A snapshot has it before the executor's own.
    pub(crate) fn level_changed(&mut self, id: ExecutorId, level: Option<u32>) {
        set(&mut self.levels, &id, level);
        if let Some(host) = self.all.get_mut(&id) {
            host.level = level;
        }
    }

    /// Adds amounts to what an executor uses, or subtracts them.
    pub(crate) fn charge(&mut self, id: ExecutorId, amounts: &[(&str, u64)], delta: Delta) {
        let Some(mut host) = self.take(id) else { return };
        for (name, amount) in amounts {
            if let Some(Stock { used, .. }) = host.stocks.iter_mut().find(|stock| *stock.name == **name) {
                *used = delta.applied_to(*used, *amount);
            }
        }
        self.add(host);
    }

    fn take(&mut self, id: ExecutorId) -> Option<Host> {
        self.all.remove(&id).inspect(|host| self.list(host, Delta::Remove))
    }

    fn add(&mut self, host: Host) {
        self.list(&host, Delta::Add);
        self.all.insert(host.id(), host);
    }

    /// Adds a host to the indexes, or removes it.
    fn list(&mut self, host: &Host, delta: Delta) {
        if is_closed(&host.record) || host.free(SLOTS) == 0 {
            return;
        }

        let id = host.id();
        let load = host.load();
        for tag in &*host.tags {
            index(&mut self.by_tag, (tag.clone(), load, id), delta);
        }
        for stock in &host.stocks {
            index(
                &mut self.by_free,
                (stock.name.clone(), !stock.total.saturating_sub(stock.used), id),
                delta,
            );
        }
    }

    pub(crate) fn get(&self, id: ExecutorId) -> Option<&Host> {
        self.all.get(&id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Host> {
        self.all.values()
    }

    /// The hosts from this id on, in order.
    pub(crate) fn from(&self, first: ExecutorId) -> impl Iterator<Item = &Host> {
        self.all.range(first..).map(|(_, host)| host)
    }

    /// The listed executors with a tag, the least loaded first.
    pub(crate) fn tagged(&self, tag: &str) -> impl Iterator<Item = ExecutorId> + use<'_> {
        listed(&self.by_tag, tag.into(), u64::MAX)
    }

    /// The listed executors that take the jobs of a project, those that are dedicated to it first.
    pub(crate) fn serving(&self, project: &str) -> impl Iterator<Item = ExecutorId> + use<'_> {
        let dedicated = (!project.is_empty()).then(|| self.tagged(&offer::dedication(project).name));
        dedicated.into_iter().flatten().chain(self.tagged(""))
    }

    /// The listed executors that have at least `amount` of a resource free, the one with the most first.
    pub(crate) fn with_free(&self, name: &str, amount: u64) -> impl Iterator<Item = ExecutorId> + use<'_> {
        listed(&self.by_free, name.into(), !amount)
    }

    /// The values that a label has among executors with a free slot.
    pub(crate) fn values(&self, label: &str) -> impl Iterator<Item = &str> + use<'_> {
        let prefix: Arc<str> = format!("{label}=").into();
        let mut from = (prefix.clone(), 0, ExecutorId(0));
        core::iter::from_fn(move || {
            let (tag, ..) = self.by_tag.range(from.clone()..).next()?;
            from = (tag.clone(), u64::MAX, ExecutorId(u64::MAX));
            tag.strip_prefix(&*prefix)
        })
    }
}

/// The executors under `name` whose number is at most `up_to`, in order.
fn listed(listing: &Listing, name: Arc<str>, up_to: u64) -> impl Iterator<Item = ExecutorId> {
    listing.range((name.clone(), 0, ExecutorId(0))..=(name, up_to, ExecutorId(u64::MAX))).map(|(.., id)| *id)
}
