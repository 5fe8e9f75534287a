//! Prints a master's settings as a configuration file.

use super::ServerSettings;
use crate::config::values::format_duration;
use quorate_core::contract::Timing;
use quorate_net::storage::SpaceLimits;
use std::fmt::Write as _;

impl ServerSettings {
    /// The settings as a configuration file with the same effect.
    pub(crate) fn to_toml(&self) -> String {
        let mut out = String::new();
        let quote = |text: &str| toml::Value::String(text.to_owned()).to_string();
        let span = |duration| quote(&format_duration(duration));
        let lease = self.lease;
        let Timing {
            heartbeat,
            election_min,
            election_max,
            disk_stall,
            request_timeout,
            read_lease_drift_ppm,
        } = self.timing;
        let (format, level) = self.logs.names();

        let mut line = |text: String| {
            // Writing to a string cannot fail.
            let _written = writeln!(out, "{text}");
        };

        let is_pod = self.others.iter().any(|(name, _)| *name == "kubernetes.pod");
        if !is_pod {
            line(format!("node = {}", self.node));
        }
        self.others.iter().for_each(|(name, text)| line(format!("{name} = {}", quote(text))));
        line(format!("cluster_token = {}", quote(&self.token)));
        line(format!("data_dir = {}", quote(&self.data_dir.to_string_lossy())));
        line(format!("insecure = {}", self.insecure));
        line(format!("value_memory = {}", self.value_memory));
        line(format!("snapshot_entries = {}", self.snapshot_entries));
        line(format!("held_log = {}\nsnapshot_rate = {}", self.held_log, self.snapshot_rate));
        line(format!("threads = {}", self.threads));
        let tape = self.tape.as_deref().map(std::path::Path::to_string_lossy).unwrap_or_default();
        line(format!("record_tape = {}\nrecord_tape_limit = {}", quote(&tape), self.tape_limit));
        line(format!("join = {}", quote(&self.join)));

        // A master that joins or runs in a pod finds out its members by itself.
        if self.join.is_empty() && !is_pod {
            line("\n[members]".to_owned());
        }
        for (id, address) in self.members.iter().filter(|_| self.join.is_empty() && !is_pod) {
            line(format!(
                "{id} = {{ peer = {}, client = {} }}",
                quote(&address.peer),
                quote(&address.client)
            ));
        }

        line(format!(
            "\n[listen]\npeer = {}\nclient = {}",
            quote(&self.listen_peer),
            quote(&self.listen_client)
        ));
        self.listen_probes.iter().for_each(|address| line(format!("probes = {}", quote(address))));

        line(format!("\n[timing]\nheartbeat = {}\nelection_min = {}", span(heartbeat), span(election_min)));
        line(format!("election_max = {}\ndisk_stall = {}", span(election_max), span(disk_stall)));
        line(format!("request_timeout = {}", span(request_timeout)));
        line(format!("read_lease_drift_ppm = {}", read_lease_drift_ppm.unwrap_or(0)));

        line(format!(
            "\n[executor]\nttl = {}\ngrace = {}\ncheck = {}",
            span(lease.ttl),
            span(lease.grace),
            span(lease.check)
        ));
        line(format!("kill = {}\ndrift_ppm = {}", span(lease.kill), lease.drift_ppm));

        let SpaceLimits { quota, reserve } = self.space;
        line(format!("\n[disk]\nquota = {}\nreserve = {reserve}", quota.unwrap_or(0)));
        line(format!("\n[scrub]\nrate = {}\npause = {}", self.scrub.rate, span(self.scrub.pause)));
        line(format!("\n[log]\nformat = {}\nlevel = {}", quote(format), quote(level)));
        out
    }
}
