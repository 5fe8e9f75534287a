//! `quorate agent`: one executor.

use super::{ENDPOINT_DEFAULT, Shared, kv::done};
use crate::{
    cluster,
    config::{
        self,
        agent::{AgentRole, AgentSettings},
        keys::{self, Flags},
        layer::Origin,
        tls::TlsSettings,
    },
    failure::Failure,
    process,
};
use clap::Args;
use quorate_net::agent::{Restart, RestartStep};
use serde_json::json;
use std::path::PathBuf;

const EXAMPLES: &str = "\
You can specify each setting as a flag, as an environment variable, or in the configuration file. Flags override environment \
variables, which override the file. For example, --slots is QUORATE_SLOTS in the environment, and `slots` in the file. Use \
--endpoints to specify the addresses of the masters.

Examples:
  Run an executor with four slots for a cluster on this machine:
    quorate agent --slots 4 --data-dir ./agent-1
  Run an executor for a remote cluster, with TLS:
    quorate agent --endpoints 10.0.0.1:7701,10.0.0.2:7701 --listen 10.0.0.9:7801 --data-dir ./agent --tls-ca ca.pem --tls-cert executor.pem --tls-key executor-key.pem";

/// Runs one executor until it is told to stop.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct AgentArgs {
    /// Read settings from this TOML file [env: QUORATE_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Validate the settings, certificates and container engine, and exit
    #[arg(long)]
    check: bool,
    /// Stop when stdin is closed
    #[arg(long, hide = true)]
    exit_with_parent: bool,
    #[command(flatten)]
    settings: Flags<AgentRole>,
    /// What the executor that is restarting in place has started this process for.
    #[arg(long, hide = true, value_parser = ["check", "resume"])]
    restart_step: Option<String>,
}

/// How this process starts itself again: with its own arguments, and as the program that is then installed under its path.
fn restart(step: Option<&str>) -> Result<Restart, Failure> {
    const FLAG: &str = "--restart-step";
    let mut words = std::env::args_os();

    let program = installed_program(words.next().unwrap_or_default().into())?;

    let arguments = words.take_while(|word| word != FLAG).chain([FLAG.into()]).collect();
    let step = step.map(|step| if step == "check" { RestartStep::Check } else { RestartStep::Resume });
    Ok(Restart::new(program, arguments, step).flushing_log(crate::output::stderr::finish))
}

/// The path by which this program was `called`, with the links that an upgrade may move left in it.
fn installed_program(called: PathBuf) -> std::io::Result<PathBuf> {
    if called.components().count() > 1 {
        return Ok(called);
    }

    // The name is only what the caller claims, so an entry of `PATH` counts only if it leads to this program.
    let own = std::env::current_exe()?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|directory| directory.join(&called));
    candidates.find(|it| it.canonicalize().is_ok_and(|real| real == own)).map_or(Ok(own), std::path::absolute)
}

impl AgentArgs {
    pub(super) fn run(self, shared: &Shared) -> Result<(), Failure> {
        let mut flags = self.settings.layer;
        if let Some(endpoints) = &shared.endpoints {
            flags.set(keys::SHARED, endpoints.clone(), Origin::Flag(keys::SHARED));
        }
        let layer = config::gather::<AgentRole>(self.config.as_deref(), flags)?;
        let mut settings = AgentSettings::resolve(&layer, ENDPOINT_DEFAULT)?;

        if self.check {
            config::reachable::check_executor(&layer, &settings)?;
            settings.tls.as_ref().map(TlsSettings::of_executor).transpose()?;
            if let Some(engine) = settings.host.containers {
                let refused = |why| Failure::refused(format!("containers: {why}"));
                super::block(async move { engine.check(&settings.data_dir).await.map_err(refused) }, false)?;
            }
            return done(shared.output, &json!({ "checked": true }), "the settings are right");
        }

        // The handover takes the place of stdin, by which such a process learns of its parent's end.
        if !self.exit_with_parent {
            settings.host.restart = Some(restart(self.restart_step.as_deref())?);
        }

        settings.logs.start();
        let stop = process::stop_signal(self.exit_with_parent);
        super::block(async move { cluster::run_executor(&settings, stop?).await }, true)
    }
}
