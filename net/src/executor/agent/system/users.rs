//! The users as which tasks run, so that they can read neither the executor's key nor each other's files.

use crate::executor::agent::launch::user_pool::{Account, TaskUsers};
use rustix::{
    process::{getegid, geteuid},
    thread::{CapabilitySet, capabilities},
};
use std::{fs, io, ops::RangeInclusive, os::unix::fs::lchown, path::Path, process::Command};
use walkdir::WalkDir;

/// What an executor needs to start processes as other users, to kill them, and to make and remove their files.
pub(super) const CAPABILITIES: CapabilitySet = CapabilitySet::SETUID
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::CHOWN)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::DAC_OVERRIDE);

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

impl TaskUsers {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_are_found_by_name_and_by_id() {
        assert_eq!(Account::find("root"), Ok(Account { user: 0, group: 0 }));
        assert_eq!(Account::find("70123:root"), Ok(Account { user: 70_123, group: 0 }));
        for wrong in ["no-such-user", "root:no-such-group", "--help", ":1"] {
            assert!(Account::find(wrong).unwrap_err().contains("does not know"), "{wrong}");
        }
    }
}
