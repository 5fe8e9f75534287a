//! Killing everything below a process that is a subreaper.
//!
//! Only direct children are killed by id: until they are reaped, their ids cannot be reused. A deeper descendant becomes a
//! direct child when its parent dies, because orphans are given to the nearest subreaper, whatever session they are in.

use super::warning::warn;
use rustix::{
    event::{Timespec, poll},
    process::{
        Pid, Signal, WaitOptions, WaitStatus, getpgid, getpgrp, getpid, kill_process, kill_process_group,
        wait,
    },
};
use std::fs;

/// Pause between two rounds of killing, in nanoseconds: a killed process needs a moment to die.
const ROUND_NANOSECONDS: i64 = 1_000_000;
/// The same while it waits for a process that it may not kill.
const WAITING_ROUND_NANOSECONDS: i64 = 50_000_000;

/// Reaps every child that is dead and passes it to `seen`. Returns whether any child is left.
pub(super) fn reap(seen: &mut impl FnMut(Pid, WaitStatus)) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((process, status))) => seen(process, status),
            Ok(None) => return true,
            Err(rustix::io::Errno::INTR) => {}
            Err(_) => return false,
        }
    }
}

/// Sends SIGTERM to each child's process group that is not in `asked` yet, and adds the group to `asked`.
pub(super) fn terminate_groups(asked: &mut Vec<Pid>) {
    let own_group = getpgrp();
    for group in children().into_iter().filter_map(|child| getpgid(Some(child)).ok()) {
        if group != own_group && !asked.contains(&group) {
            let _ = kill_process_group(group, Signal::TERM);
            asked.push(group);
        }
    }
}

/// Kills and reaps until no descendant is left. Blocks while the kernel cannot end a process: that one still counts as running.
pub(super) fn kill_all(seen: &mut impl FnMut(Pid, WaitStatus)) {
    let own_group = getpgrp();
    let mut is_denied = false;

    loop {
        for child in children() {
            // The whole group first, so that no member can escape by forking.
            if let Ok(group) = getpgid(Some(child))
                && group != own_group
            {
                let _ = kill_process_group(group, Signal::KILL);
            }
            if kill_process(child, Signal::KILL) == Err(rustix::io::Errno::PERM) && !is_denied {
                is_denied = true;
                let id = child.as_raw_nonzero();
                warn(&format!("process {id} is another user's, and cannot be killed: waiting for its end"));
            }
        }

        if !reap(seen) {
            return;
        }
        let tv_nsec = if is_denied { WAITING_ROUND_NANOSECONDS } else { ROUND_NANOSECONDS };
        let _ = poll(&mut [], Some(&Timespec { tv_sec: 0, tv_nsec }));
    }
}

/// The direct children of this process. All are those of its first thread.
fn children() -> Vec<Pid> {
    let pid = |text: &str| text.parse().ok().and_then(Pid::from_raw);
    match fs::read_to_string("/proc/thread-self/children") {
        Ok(list) => list.split_ascii_whitespace().filter_map(pid).collect(),
        // The kernel was built without this file.
        Err(_) => scan(),
    }
}

/// Finds the direct children by reading the parent id of every process.
fn scan() -> Vec<Pid> {
    let own = getpid();
    all_processes().filter(|process| process.parent == Some(own)).map(|process| process.id).collect()
}

/// The process groups in the session of the guard with this id, without the guard's own. A group is listed once for each member.
pub(in crate::executor::agent) fn groups_in_session(guard: u32) -> Vec<Pid> {
    let Some(guard) = i32::try_from(guard).ok().and_then(Pid::from_raw) else { return Vec::new() };
    let members = all_processes().filter(|process| process.session == Some(guard));
    members.filter_map(|process| process.group).filter(|group| *group != guard).collect()
}

/// The ids in `/proc/ID/stat`. One is `None` for the kernel's threads, and if it belongs to another namespace.
struct Process {
    id: Pid,
    parent: Option<Pid>,
    group: Option<Pid>,
    session: Option<Pid>,
}

fn all_processes() -> impl Iterator<Item = Process> {
    let pid = |text: &str| text.parse().ok().filter(|id| *id > 0).and_then(Pid::from_raw);

    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(move |entry| {
        let id = pid(entry.file_name().to_str()?)?;
        // The name in this file need not be UTF-8: the kernel cuts it at 15 bytes, even within a character.
        let bytes = fs::read(entry.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&bytes);

        // The second field is the program's name in brackets, which may itself contain brackets and spaces. The state follows it,
        // and then the ids.
        let mut ids = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(1).map(pid);
        Some(Process { id, parent: ids.next()?, group: ids.next()?, session: ids.next()? })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::Read as _,
        process::{Command, Stdio},
    };

    #[test]
    fn a_scan_finds_children() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let pid = Pid::from_child(&child);
        assert!(scan().contains(&pid));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!scan().contains(&pid));
    }

    #[test]
    fn a_scan_finds_a_child_whose_name_is_not_utf8() {
        let script = r"printf 'a) \303' > /proc/self/comm && echo && read line";
        let mut child = Command::new("sh")
            .args(["-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();

        let is_found = scan().contains(&Pid::from_child(&child));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(is_found);
    }
}
