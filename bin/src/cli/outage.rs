//! What commands that wait, or run until Ctrl-C, do when the cluster is away.

use crate::{cluster::Client, output};

/// A client whose waits go on after an outage, and say so on stderr.
pub(super) fn patient(cluster: &Client) -> Client {
    cluster.outlasting_outages(|error| {
        output::stderr::note(&output::harmless(&format!("warning: {error}; still waiting")));
    })
}
