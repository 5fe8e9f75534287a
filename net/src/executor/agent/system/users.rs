//! The users as which tasks run, so that they can read neither the executor's key nor each other's files.

use crate::shared::rt::lock;
use rustix::{
    process::{getegid, geteuid},
    thread::{CapabilitySet, capabilities},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    ops::RangeInclusive,
    os::unix::fs::lchown,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
};
use walkdir::WalkDir;

/// What an executor needs to start processes as other users, to kill them, and to make and remove their files.
pub(super) const CAPABILITIES: CapabilitySet = CapabilitySet::SETUID
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::CHOWN)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::DAC_OVERRIDE);

/// A user of the operating system with one group, by their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Account {
    /// The user's id.
    pub user: u32,
    /// The group's id.
    pub group: u32,
}

impl Account {
    /// Looks up `USER` or `USER:GROUP`, each a name or an id. Without a group, it is the user's primary one.
    ///
    /// # Errors
    /// There is no such user or group.
    pub fn find(text: &str) -> Result<Self, String> {
        let Some((user, group)) = text.split_once(':') else {
            return Ok(Self { user: look_up("passwd", text, 2)?, group: look_up("passwd", text, 3)? });
        };

        Ok(Self {
            user: user.parse().or_else(|_| look_up("passwd", user, 2))?,
            group: group.parse().or_else(|_| look_up("group", group, 2))?,
        })
    }

    /// Gives a directory, and all that is in it, to this account. The directory itself comes last: until then the account's
    /// processes cannot replace anything in it.
    pub(super) fn take_over(self, directory: &Path) -> io::Result<()> {
        for entry in WalkDir::new(directory).contents_first(true) {
            lchown(entry?.path(), Some(self.user), Some(self.group))?;
        }
        Ok(())
    }
}

/// Reads a numeric field of an entry of the user or group database. `getent` also asks directories such as LDAP.
fn look_up(database: &str, name: &str, field: usize) -> Result<u32, String> {
    let output = Command::new("getent")
        .args(["--", database, name])
        .output()
        .map_err(|error| format!("getent: {error}; write the ids, such as 1000:1000"))?;

    let entry = String::from_utf8_lossy(&output.stdout);
    let id = entry.split(':').nth(field).and_then(|id| id.parse().ok());
    id.filter(|_| !name.is_empty()).ok_or_else(|| format!("`getent {database}` does not know `{name}`"))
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
    #[must_use]
    pub const fn new(ids: RangeInclusive<u32>) -> Self {
        Self { ids, projects: BTreeMap::new() }
    }

    /// Checks that this process can run tasks as these users, and that none of them is the executor's own.
    ///
    /// # Errors
    /// What is missing or wrong.
    pub fn check(&self) -> Result<(), String> {
        let own = capabilities(None).map_err(|error| format!("its capabilities: {error}"))?;
        let missing = CAPABILITIES.difference(own.effective);
        if !missing.is_empty() {
            let names = Vec::from_iter(missing.iter_names().map(|(name, _)| format!("CAP_{name}")));
            return Err(format!("the executor must be root, or have the capabilities {}", names.join(" ")));
        }

        let users = [0, geteuid().as_raw()];
        let groups = [0, getegid().as_raw()];
        let is_privileged = |it: &Account| users.contains(&it.user) || groups.contains(&it.group);
        if let Some((project, _)) = self.projects.iter().find(|(_, account)| is_privileged(account)) {
            return Err(format!(
                "in project_users, the user or group of {project} is root's or the executor's own"
            ));
        }

        let of_projects = self.projects.values().flat_map(|it| [it.user, it.group]);
        let listed = ["/etc/passwd", "/etc/group"].into_iter().flat_map(ids_in);
        let mut taken = users.into_iter().chain(groups).chain(of_projects).chain(listed);
        if let Some(id) = taken.find(|id| self.ids.contains(id)) {
            return Err(format!("the id {id} belongs to a user or a group: choose a range that nobody has"));
        }

        if !["/proc/self/uid_map", "/proc/self/gid_map"].into_iter().all(|map| is_mapped(map, &self.ids)) {
            return Err("the executor's user namespace does not have these ids".to_owned());
        }
        Ok(())
    }
}

/// The ids in a file such as `/etc/passwd`.
fn ids_in(path: &str) -> Vec<u32> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines().filter_map(|line| line.split(':').nth(2)?.parse().ok()).collect()
}

/// Whether one line of a map of ids has all of `ids`. A kernel without user namespaces has no maps, and all ids.
fn is_mapped(map: &str, ids: &RangeInclusive<u32>) -> bool {
    let covers = |line: &str| {
        let numbers = Vec::from_iter(line.split_whitespace().filter_map(|it| it.parse::<u64>().ok()));
        matches!(numbers[..], [first, _, count] if first <= (*ids.start()).into() && first + count > (*ids.end()).into())
    };
    fs::read_to_string(map).map_or(true, |text| text.lines().any(covers))
}

/// Hands out the ids of [`TaskUsers`] in a circle, so that an id comes again as late as possible: what an attempt has left outside
/// its directory belongs to the next one with its id.
#[derive(Debug)]
pub(super) struct UserPool {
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
pub(super) struct TaskUser {
    pub(super) account: Account,
    pool: Arc<UserPool>,
}

impl UserPool {
    /// A pool that begins `offset` ids into its range.
    pub(super) fn new(users: TaskUsers, offset: u32) -> Arc<Self> {
        Arc::new(Self { users, state: Mutex::new(PoolState { next: offset.into(), ..Default::default() }) })
    }

    /// The account for an attempt of a project. `None` if all ids are in use.
    pub(super) fn take(self: &Arc<Self>, project: &str) -> Option<TaskUser> {
        let account = self.users.projects.get(project).copied().or_else(|| self.take_free())?;
        Some(TaskUser { account, pool: Arc::clone(self) })
    }

    /// Like [`take`](Self::take), for the task whose volumes are in `volumes`. All its attempts get the same id.
    pub(super) fn take_for(self: &Arc<Self>, project: &str, volumes: &Path) -> Option<TaskUser> {
        let owner = lock(&self.state).reserved.iter().find(|(_, it)| *it == volumes).map(|(id, _)| *id);
        if let Some(id) = owner.filter(|_| !self.users.projects.contains_key(project)) {
            return Some(self.take_again([id, id]));
        }

        let user = self.take(project)?;
        self.reserve(user.account.user, volumes);
        Some(user)
    }

    /// Keeps an id from all tasks but the one whose volumes are in `volumes`.
    pub(super) fn reserve(&self, id: u32, volumes: &Path) {
        if self.users.ids.contains(&id) {
            lock(&self.state).reserved.entry(id).or_insert_with(|| volumes.to_owned());
        }
    }

    /// Frees the ids that were reserved for `volumes`, which is deleted.
    pub(super) fn release(&self, volumes: &Path) {
        lock(&self.state).reserved.retain(|_, it| it != volumes);
    }

    /// The account that an attempt has had before the executor's restart.
    pub(super) fn take_again(self: &Arc<Self>, [user, group]: [u32; 2]) -> TaskUser {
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
        let mut users = TaskUsers::new(100..=102);
        users.projects.insert("web".to_owned(), Account { user: 33, group: 34 });
        let pool = UserPool::new(users, 4);
        let id = |user: &Option<TaskUser>| user.as_ref().map(|it| it.account.user);

        assert_eq!(id(&pool.take("")), Some(101));
        let held = ["other", "web", "", "web", "", ""].map(|project| pool.take(project));
        assert_eq!(held.each_ref().map(id), [Some(102), Some(33), Some(100), Some(33), Some(101), None]);
    }

    #[test]
    fn accounts_are_found_by_name_and_by_id() {
        assert_eq!(Account::find("root"), Ok(Account { user: 0, group: 0 }));
        assert_eq!(Account::find("70123:root"), Ok(Account { user: 70_123, group: 0 }));
        for wrong in ["no-such-user", "root:no-such-group", "--help", ":1"] {
            assert!(Account::find(wrong).unwrap_err().contains("does not know"), "{wrong}");
        }
    }
}
