//! `quorate server`: one master.

use super::{
    kv::done,
    standby::{Standby, unless_stopped},
};
use crate::{
    cluster,
    config::{
        self,
        keys::Flags,
        known::{self, Known},
        layer::{Layer, Origin},
        packaged,
        pod::Pod,
        reachable,
        server::{ServerRole, ServerSettings, security},
        values::{Members, format_members, parse_members, parse_number},
    },
    failure::Failure,
    maintenance::{self, MasterDuties},
    output::{self, Format},
    process, service_manager,
};
use clap::Args;
use futures::FutureExt as _;
use quorate_core::types::NodeId;
use quorate_maintenance::backups::Destination;
use quorate_net::storage::{Disk, Identity};
use serde_json::json;
use std::path::{Path, PathBuf};

const EXAMPLES: &str = "\
You can specify each setting as a flag, as an environment variable, or in the configuration file. Flags override environment \
variables, which override the file. For example, --timing-heartbeat is QUORATE_TIMING_HEARTBEAT in the environment, and `heartbeat` \
in the file's [timing] table.

Examples:
  Start a single-master cluster:
    quorate server --node 1 --members 1=127.0.0.1:7702/127.0.0.1:7701 --data-dir ./master-1
  Start master 2 of the cluster that is described in a configuration file:
    quorate server --config cluster.toml --node 2
  Join an existing cluster, after running `quorate member add`:
    quorate server --node 4 --join 10.0.0.1:7701 --data-dir ./master-4
  Start a master that stores its log in etcd instead of on a local disk:
    quorate server --node 1 --members 1=127.0.0.1:7702/127.0.0.1:7701 --metastore etcd://10.0.0.1:2379/quorate
  Print the effective settings as a configuration file:
    quorate server --config cluster.toml --node 2 --print-config";

/// Runs one master until it is told to stop.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ServerArgs {
    /// Read settings from this TOML file [env: QUORATE_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print the effective settings as TOML, and exit
    #[arg(long)]
    print_config: bool,
    /// Validate the settings, certificates and addresses, and exit
    #[arg(long, conflicts_with = "print_config")]
    check: bool,
    /// Stop when stdin is closed
    #[arg(long, hide = true)]
    exit_with_parent: bool,
    #[command(flatten)]
    settings: Flags<ServerRole>,
}

impl ServerArgs {
    pub(super) fn run(self, format: Format) -> Result<(), Failure> {
        let starts = !self.print_config && !self.check;
        let mut layer = config::gather::<ServerRole>(self.config.as_deref(), self.settings.layer)?;
        let external = config::metastore::resolve(&layer)?;
        if starts && config::tls::directory(&layer)?.is_some() {
            super::block(maintenance::renew_master_if_expired(&layer), false)?;
        }
        let security = security(&layer)?;
        let mut pod = Pod::resolve(&mut layer)?;
        let credentials = quorate_net::Credentials::from(security.to_peers.clone());

        if let Some(directory) = layer.get("data_dir").filter(|_| starts && external.is_none()) {
            config::small_files::mend(Path::new(&directory.text));
        }

        // In Kubernetes, the pod finds out whether it founds a cluster or joins one.
        let mut joins = None;
        if let Some(pod) = pod.as_mut().filter(|_| starts) {
            // Wrong settings are reported now, and not after the wait for other pods.
            ServerSettings::resolve(&layer, None)?;
            let found = async {
                tokio::select! {
                    found = pod.find(&mut layer, &credentials) => found.map(Some),
                    () = process::interrupt() => Ok(None),
                }
            };
            let Some(found) = super::block(found, false)? else { return Ok(()) };
            joins = found;
        }

        // In external mode, the master waits until no other process holds its files.
        let waited = external.filter(|_| starts).map(|it| Standby::wait(&layer, it, self.exit_with_parent));
        let Some(mut standby) = waited.unwrap_or_else(|| Ok(Some(Standby::default())))? else {
            return Ok(());
        };

        let metastore = standby.metastore.as_ref();
        let directory =
            layer.get("data_dir").map(|it| PathBuf::from(&it.text)).filter(|it| !it.as_os_str().is_empty());
        let files = known::files(directory.as_deref().unwrap_or_else(|| Path::new("")), metastore);
        let known = (directory.is_some() || metastore.is_some()).then(|| known::read_from(&*files)).flatten();
        let begun = begun(&mut layer, known)?;

        // At the first start with `join`, the running cluster says who the members are.
        if begun.is_none() && pod.is_none() && layer.get("join").is_some() {
            let fill = config::join::fill(&mut layer, credentials.clone(), metastore, starts);
            let Some(told) = unless_stopped(&mut standby.stop, fill)? else { return Ok(()) };
            joins = told;
        }

        let mut settings = ServerSettings::resolve(&layer, joins)?;
        let duties = MasterDuties::resolve(&layer, &settings)?;
        if self.print_config {
            return output::raw(settings.to_toml().as_bytes());
        }

        if pod.is_none() && settings.join.is_empty() && layer.get("tls.directory").is_some() {
            require_data(&*files)?;
        }

        let differs = match &begun {
            Some(known) => known.compare(&files, &settings.members, &settings.token)?,
            None => None,
        };
        let joined = begun.as_ref().filter(|_| !settings.join.is_empty()).map(|known| known.cluster);
        settings.begun = begun;

        let doubts = reachable::doubts(&layer, &settings)?;
        if self.check {
            reachable::check_ports(&settings)?;
            directory.as_deref().map(|path| reachable::check_directory("data_dir", path)).transpose()?;
            if let Some(Destination::Directory(path, _)) = duties.schedule.as_ref().map(|it| &it.destination)
            {
                reachable::check_directory("backup.to", path)?;
            }
            reachable::check_service_user(&layer, &settings.data_dir, packaged::MASTER)?;
            reachable::check_owner(&*files, settings.node)?;
            if !doubts.is_empty() {
                return Err(Failure::refused(doubts.join("; ")));
            }
            return done(format, &json!({ "checked": true }), "the settings are right");
        }

        settings.logs.start();
        for doubt in doubts {
            tracing::warn!("{doubt}");
        }
        if let Some(cluster) = joined {
            tracing::info!(%cluster, "the data directory is of a cluster already: `join` says nothing any more");
        }
        if let Some(differs) = differs {
            tracing::info!("{differs}");
        }
        let stop = standby.stop.take().map_or_else(|| process::stop_signal(self.exit_with_parent), Ok);

        let mut options = quorate_net::server::ServerOptions::default();
        options.security = security;
        options.metastore = standby.metastore.take();

        super::block_on(settings.threads, async move {
            let set = pod.as_ref().map(Pod::stateful_set).transpose()?;
            let mut stop = stop?;
            let node = cluster::start_master(&settings, options).await?;
            duties.start(&node, &settings, &credentials)?;

            let handle = node.handle();
            tokio::spawn(
                async move { cluster::has_leader(&handle).map(|()| service_manager::ready()).await },
            );

            if let Some((set, pod)) = set.zip(pod) {
                let handle = node.handle();
                tokio::spawn(set.clone().follow(node.handle(), node.etcd()));
                let told = stop.then(async move |()| set.leave(&handle).await).boxed();
                stop = futures::future::select(told, pod.outdated(credentials).boxed()).map(drop).boxed();
            }
            cluster::run_master(node, &settings, files, stop).await
        })
    }
}

/// Credentials from `init` or `join` belong to a cluster that exists. If their master bootstrapped another one, clients would
/// trust that empty cluster, and it would have no access control.
fn require_data(files: &dyn Disk) -> Result<(), Failure> {
    if !matches!(Identity::load(files), Ok(None)) {
        return Ok(());
    }

    Err(Failure::refused(format!(
        "{} has no data, but the credentials in tls.directory belong to an existing cluster",
        files.location()
    ))
    .with_next(
        "check data_dir; if the data is lost, see \"Replace a master\" in docs/operations/joining.md, or restore a backup \
         if this was the only master",
    ))
}

/// What the data directory knows about its cluster, if a master has started there before. The settings then need not name the members.
fn begun(layer: &mut Layer, known: Option<Known>) -> Result<Option<Known>, Failure> {
    let members = layer.read("members", Members::new(), parse_members)?;

    // A master that has joined, or was restored in the place of one that had, may have a copy of the founders' settings, which does not name it.
    let node = layer.read("node", None, |text| parse_number(text, 1, u64::MAX).map(|id| Some(NodeId(id))))?;
    let is_left_out = node.is_some_and(|node| !members.contains_key(&node));
    if let Some(known) = known.as_ref().filter(|known| {
        members.is_empty()
            || (is_left_out && node.is_some_and(|node| known.joined || known.members.contains_key(&node)))
    }) {
        layer.set("members", format_members(&known.members), Origin::Flag("data-dir"));
    }
    Ok(known)
}
