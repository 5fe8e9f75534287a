//! Names the members that a data directory waits for.

use super::{DirectoryStatus, Identity};
use crate::types::NodeId;

/// Begins the alarm of a master whose cluster has not begun.
pub(crate) const WAITS_FOR_FOUNDERS: &str = "waits until all who found the cluster are there";

impl Identity {
    /// Why a directory does not take part yet; `None` once it does.
    #[must_use]
    pub fn waits_for(&self) -> Option<String> {
        match self.standing {
            DirectoryStatus::Fresh => {}
            DirectoryStatus::Greeting => return Some(self.waits_for_greetings()),
            DirectoryStatus::Member | DirectoryStatus::Denied(_) => return None,
        }

        if self.joins {
            let told = self.told.as_deref().unwrap_or("no member has answered");
            return Some(format!(
                "waits until the cluster knows this directory as node {}'s: {told}",
                self.node
            ));
        }

        let missing: Vec<_> = self.not_heard().map(|node| node.to_string()).collect();
        let told = self.told.as_ref().map(|told| format!("; {told}")).unwrap_or_default();
        (!missing.is_empty())
            .then(|| format!("{WAITS_FOR_FOUNDERS}; not heard of: nodes {}{told}", missing.join(", ")))
    }

    fn waits_for_greetings(&self) -> String {
        let silent = |node: &NodeId| *node != self.node && !self.greeted.contains(node);
        let missing: Vec<_> =
            self.membership.all_voters().filter(silent).map(|node| node.to_string()).collect();
        let missing = if missing.is_empty() { "none".to_owned() } else { missing.join(", ") };
        format!(
            "waits until a majority of the masters has confirmed that this data directory lost nothing; not heard of: nodes {missing}"
        )
    }
}
