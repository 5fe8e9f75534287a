//! Keeps the proxies in docker's own settings out of containers.

use crate::executor::agent::launch::{environment::Environment, variables::Variables};
use std::{
    env,
    ffi::{OsStr, OsString},
    fs,
    path::PathBuf,
};

const PROXIES: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];

impl Variables {
    /// Docker gives a container the proxies of the executor's `config.json`, whose addresses may have passwords. Only an argument keeps
    /// each out; a line of the file does not.
    pub(crate) fn keep_out_proxies(
        &mut self,
        environment: &Environment,
        secrets: &[(String, OsString)],
    ) -> Result<(), String> {
        let folder = env::var_os("DOCKER_CONFIG")
            .map(PathBuf::from)
            .or_else(|| Some(env::home_dir()?.join(".docker")));
        let settings = folder.and_then(|folder| fs::read_to_string(folder.join("config.json")).ok());
        if !settings.is_some_and(|settings| settings.contains("\"proxies\"")) {
            return Ok(());
        }

        for name in PROXIES.into_iter().flat_map(|name| [name.to_owned(), name.to_lowercase()]) {
            if secrets.iter().any(|(secret, _)| *secret == name) {
                return Err(format!(
                    "secret {name}: docker would replace it by the executor's proxy: give it a path"
                ));
            }
            let value = environment.0.get(OsStr::new(&name)).cloned().unwrap_or_default();
            self.arguments.push(format!("--env={name}={}", value.display()));
        }
        Ok(())
    }
}
