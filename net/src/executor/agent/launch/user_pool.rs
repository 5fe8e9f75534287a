//! Which user each attempt gets.

use crate::shared::rt::lock;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// A user of the operating system with one group, by their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Account {
    /// The user's id.
    pub user: u32,
    /// The group's id.
    pub group: u32,
}

/// As which users an executor runs its tasks.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TaskUsers {
    /// Each attempt gets one of these ids, as its user and its group, for as long as it runs.
    pub ids: RangeInclusive<u32>,
    /// The tasks of these projects run under an account of the machine instead.
    pub projects: BTreeMap<String, Account>,
}

impl TaskUsers {
    /// Gives every attempt one of these ids.
    #[cfg(not(madsim))]
    #[must_use]
    pub const fn new(ids: RangeInclusive<u32>) -> Self {
        Self { ids, projects: BTreeMap::new() }
    }
}

/// Hands out the ids of [`TaskUsers`] in a circle, so that an id comes again as late as possible: what an attempt has left outside
/// its directory belongs to the next one with its id.
#[derive(Debug)]
pub(crate) struct UserPool {
    users: TaskUsers,
    state: Mutex<PoolState>,
}

#[derive(Debug, Default)]
struct PoolState {
    /// The offset of the next id to try.
    next: u64,
    in_use: BTreeSet<u32>,
    /// The ids that own volumes, each with the directory of its task's volumes.
    reserved: BTreeMap<u32, PathBuf>,
}

/// The account of one attempt. Dropping it frees its id.
#[derive(Debug)]
pub(crate) struct TaskUser {
    pub(crate) account: Account,
    pool: Arc<UserPool>,
}

impl UserPool {
    /// A pool that begins `offset` ids into its range.
    pub(crate) fn new(users: TaskUsers, offset: u32) -> Arc<Self> {
        Arc::new(Self { users, state: Mutex::new(PoolState { next: offset.into(), ..Default::default() }) })
    }

    /// The account for an attempt of a project. `None` if all ids are in use.
    pub(crate) fn take(self: &Arc<Self>, project: &str) -> Option<TaskUser> {
        let account = self.users.projects.get(project).copied().or_else(|| self.take_free())?;
        Some(TaskUser { account, pool: Arc::clone(self) })
    }

    /// Like [`take`](Self::take), for the task whose volumes are in `volumes`. All its attempts get the same id.
    pub(crate) fn take_for(self: &Arc<Self>, project: &str, volumes: &Path) -> Option<TaskUser> {
        let owner = lock(&self.state).reserved.iter().find(|(_, it)| *it == volumes).map(|(id, _)| *id);
        if let Some(id) = owner.filter(|_| !self.users.projects.contains_key(project)) {
            return Some(self.take_again([id, id]));
        }

        let user = self.take(project)?;
        self.reserve(user.account.user, volumes);
        Some(user)
    }

    /// Keeps an id from all tasks but the one whose volumes are in `volumes`.
    pub(crate) fn reserve(&self, id: u32, volumes: &Path) {
        if self.users.ids.contains(&id) {
            lock(&self.state).reserved.entry(id).or_insert_with(|| volumes.to_owned());
        }
    }

    /// Frees the ids that were reserved for `volumes`, which is deleted.
    pub(crate) fn release(&self, volumes: &Path) {
        lock(&self.state).reserved.retain(|_, it| it != volumes);
    }

    /// The account that an attempt has had before the executor's restart.
    pub(crate) fn take_again(self: &Arc<Self>, [user, group]: [u32; 2]) -> TaskUser {
        lock(&self.state).in_use.insert(user);
        TaskUser { account: Account { user, group }, pool: Arc::clone(self) }
    }

    fn take_free(&self) -> Option<Account> {
        let first = *self.users.ids.start();
        let count = u64::from(self.users.ids.end().checked_sub(first)?) + 1;
        let mut state = lock(&self.state);

        for _ in 0..count {
            let id = first + (state.next % count) as u32;
            state.next += 1;
            if !state.reserved.contains_key(&id) && state.in_use.insert(id) {
                return Some(Account { user: id, group: id });
            }
        }
        None
    }
}

impl Drop for TaskUser {
    fn drop(&mut self) {
        lock(&self.pool.state).in_use.remove(&self.account.user);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_given_once_and_comes_again_last() {
        let mut users = TaskUsers { ids: 100..=102, projects: BTreeMap::new() };
        users.projects.insert("web".to_owned(), Account { user: 33, group: 34 });
        let pool = UserPool::new(users, 4);
        let id = |user: &Option<TaskUser>| user.as_ref().map(|it| it.account.user);

        assert_eq!(id(&pool.take("")), Some(101));
        let held = ["other", "web", "", "web", "", ""].map(|project| pool.take(project));
        assert_eq!(held.each_ref().map(id), [Some(102), Some(33), Some(100), Some(33), Some(101), None]);
    }
}
