//! The settings of an executor.

use super::{
    check_loopback,
    keys::{Key, Role},
    layer::Layer,
    logs::{self, Logs},
    tls::{self, TlsSettings},
    values::{
        parse_address, parse_bool, parse_drift, parse_duration, parse_endpoints, parse_number, parse_pair,
        parse_period,
    },
};
use crate::failure::Failure;
use quorate_core::{agent::AgentConfig, contract::LeaseTimes, limits, types::JobId};
use quorate_maintenance::credentials::CredentialsDirectory;
use std::{net::IpAddr, path::PathBuf, time::Duration};

/// `quorate agent`.
#[derive(Clone, Debug)]
pub(crate) struct AgentRole;

const ANY_LOOPBACK_PORT: &str = "127.0.0.1:0";

impl Role for AgentRole {
    const COMMAND: &'static str = "quorate agent";
    #[rustfmt::skip]
    const KEYS: &'static [Key] = &[
        Key { name: "endpoints", flag: "endpoints", variable: "QUORATE_ENDPOINTS", value: "LIST", help: "" },
        Key { name: "name", flag: "name", variable: "QUORATE_NAME", value: "NAME", help: "Display name of this executor [default: the host name]" },
        Key { name: "listen", flag: "listen", variable: "QUORATE_LISTEN", value: "ADDRESS", help: "Address to listen on for masters. Port 0 selects any free port [default: 127.0.0.1:0]" },
        Key { name: "advertise", flag: "advertise", variable: "QUORATE_ADVERTISE", value: "ADDRESS", help: "Address that masters use to connect to this executor [default: the listen address or, when listening on all interfaces, the local address used to reach the masters]" },
        Key { name: "slots", flag: "slots", variable: "QUORATE_SLOTS", value: "NUMBER", help: "Capacity of this executor in slots, from 1 to 1000. A task occupies one slot unless its job requests more [default: the number of CPUs]" },
        Key { name: "data_dir", flag: "data-dir", variable: "QUORATE_DATA_DIR", value: "DIRECTORY", help: "Directory for the working directories of tasks. Each executor needs its own directory" },
        Key { name: "labels", flag: "labels", variable: "QUORATE_LABELS", value: "LIST", help: "Labels for placement constraints, such as zone=a,disk=fast" },
        Key { name: "projects", flag: "projects", variable: "QUORATE_PROJECTS", value: "LIST", help: "Run only the jobs of these projects, such as web,reports [default: all jobs]" },
        Key { name: "resources", flag: "resources", variable: "QUORATE_RESOURCES", value: "LIST", help: "Total resources available to tasks, such as cpu=4,memory=8GiB,gpu=1 [default: the machine's CPUs and memory]" },
        Key { name: "cgroup", flag: "cgroup", variable: "QUORATE_CGROUP", value: "GROUP", help: "Control group in which CPU and memory limits are enforced: `auto` for the cgroup that systemd delegates, `off`, or the path of a dedicated cgroup [default: auto]" },
        Key { name: "secrets_dir", flag: "secrets-dir", variable: "QUORATE_SECRETS_DIR", value: "DIRECTORY", help: "Directory that contains the secret files that jobs refer to. If `task_users` is set, the files in a subdirectory are available only to the project that has the subdirectory's name" },
        Key { name: "task_users", flag: "task-users", variable: "QUORATE_TASK_USERS", value: "RANGE", help: "Range of otherwise unused user IDs, such as 1900000000-1900065535. Each task runs under one of these IDs. Requires root or the equivalent capabilities [default: off, so tasks run as the executor's user]" },
        Key { name: "project_users", flag: "project-users", variable: "QUORATE_PROJECT_USERS", value: "LIST", help: "Projects whose tasks run as an existing local user instead of an ID from `task_users`. Write each entry as PROJECT=USER or PROJECT=USER:GROUP, such as reports=etl,web=www-data:ssl-cert. Requires `task_users`" },
        Key { name: "containers", flag: "containers", variable: "QUORATE_CONTAINERS", value: "ENGINE", help: "Container engine for jobs that specify an image: podman or docker [default: off, so jobs with an image are not placed on this executor]" },
        Key { name: "s3.url", flag: "s3-url", variable: "QUORATE_S3_URL", value: "URL", help: "S3 bucket in which jobs of a custom type (see `quorate job-type`) store their files, as https://HOST/BUCKET/PREFIX. Credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY" },
        Key { name: "s3.region", flag: "s3-region", variable: "QUORATE_S3_REGION", value: "NAME", help: "Region of the S3 bucket [default: us-east-1]" },
        Key { name: "executor.heartbeat", flag: "executor-heartbeat", variable: "QUORATE_EXECUTOR_HEARTBEAT", value: "DURATION", help: "Interval between heartbeats to the masters [default: 500ms]" },
        Key { name: "executor.check", flag: "executor-check", variable: "QUORATE_EXECUTOR_CHECK", value: "DURATION", help: "Interval at which the executor checks whether its lease has expired. Must not exceed the masters' `executor.check` [default: 200ms]" },
        Key { name: "executor.kill", flag: "executor-kill", variable: "QUORATE_EXECUTOR_KILL", value: "DURATION", help: "Maximum time needed to kill a task. Use the same value as on the masters [default: 500ms]" },
        Key { name: "executor.drift_ppm", flag: "executor-drift-ppm", variable: "QUORATE_EXECUTOR_DRIFT_PPM", value: "NUMBER", help: "Maximum clock drift between a master and this executor, in parts per million. Use the same value as on the masters [default: 1000]" },
        Key { name: "insecure", flag: "insecure", variable: "QUORATE_INSECURE", value: "", help: "Allow listening on non-loopback addresses without TLS" },
        tls::KEYS[0], tls::KEYS[1], tls::KEYS[2], tls::KEYS[3], tls::KEYS[4], tls::KEYS[5],
        logs::FORMAT,
        logs::LEVEL,
    ];
}

/// What an executor runs with.
#[derive(Clone, Debug)]
pub(crate) struct AgentSettings {
    pub(crate) endpoints: Vec<String>,
    pub(crate) name: String,
    pub(crate) listen: String,
    pub(crate) advertise: Option<String>,
    pub(crate) slots: u32,
    pub(crate) data_dir: PathBuf,
    /// Sorted by name.
    pub(crate) labels: Vec<(String, String)>,
    /// The projects whose jobs it takes; empty = all jobs.
    pub(crate) projects: Vec<String>,
    pub(crate) host: quorate_net::agent::HostConfig,
    /// The heartbeat period.
    pub(crate) heartbeat: Duration,
    /// Check period, kill time and drift. The masters determine time to live and grace.
    pub(crate) lease: LeaseTimes,
    pub(crate) tls: Option<TlsSettings>,
    /// Set if the executor renews its certificate.
    pub(crate) credentials: Option<CredentialsDirectory>,
    pub(crate) logs: Logs,
}

impl AgentSettings {
    /// Reads and checks all settings. `endpoints`: the masters, if the settings name none.
    ///
    /// # Errors
    /// Wrong use: the first setting that is missing or wrong, and where it was given.
    pub(crate) fn resolve(layer: &Layer, endpoints: &str) -> Result<Self, Failure> {
        let data_dir = layer.read("data_dir", PathBuf::new(), |text| Ok(PathBuf::from(text)))?;
        if data_dir.as_os_str().is_empty() {
            return Err(Failure::usage("data_dir is missing: an executor needs a directory for its tasks")
                .with_next("pass --data-dir with a directory on a local disk"));
        }

        let credentials = tls::directory(layer)?;
        let endpoints = match &credentials {
            Some(directory) => directory.endpoints()?,
            None => parse_endpoints(endpoints).map_err(Failure::usage)?,
        };

        let settings = Self {
            endpoints: layer.read("endpoints", endpoints, parse_endpoints)?,
            credentials,
            name: layer.read("name", host_name(), parse_name)?,
            listen: layer.read("listen", ANY_LOOPBACK_PORT.to_owned(), |text| parse_address(text, true))?,
            advertise: layer.read("advertise", None, |text| parse_address(text, false).map(Some))?,
            slots: layer.read("slots", processors(), parse_slots)?,
            data_dir,
            labels: layer.read("labels", Vec::new(), parse_labels)?,
            projects: layer.read("projects", Vec::new(), parse_projects)?,
            heartbeat: layer.read("executor.heartbeat", AgentConfig::default().heartbeat, parse_period)?,
            host: super::host::resolve(layer)?,
            lease: lease(layer)?,
            tls: TlsSettings::resolve(layer)?,
            logs: Logs::resolve(layer)?,
        };

        super::task_users::require_private(&settings.host, &settings.data_dir, layer)?;

        let insecure = layer.read("insecure", false, parse_bool)?;
        check_loopback(layer, "listen", &settings.listen, insecure)?;
        if let Some(advertise) = settings.advertise.as_deref().filter(|address| is_wildcard(address)) {
            return Err(Failure::usage(format!(
                "{}advertise is {advertise}: masters cannot connect to a wildcard address",
                layer.blame("advertise")
            ))
            .with_next(
                "specify the address that masters use to connect to this executor, such as 10.0.0.9:7800",
            ));
        }

        Ok(settings)
    }
}

/// Whether the host of an address is the wildcard, `0.0.0.0` or `[::]`.
fn is_wildcard(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_unspecified())
}

fn lease(layer: &Layer) -> Result<LeaseTimes, Failure> {
    let default = LeaseTimes::default();
    Ok(LeaseTimes {
        check: layer.read("executor.check", default.check, parse_period)?,
        kill: layer.read("executor.kill", default.kill, parse_duration)?,
        drift_ppm: layer.read("executor.drift_ppm", default.drift_ppm, parse_drift)?,
        ..default
    })
}

fn parse_slots(text: &str) -> Result<u32, String> {
    parse_number(text, 1, u64::from(limits::EXECUTOR_SLOTS)).map(|number| number as u32)
}

fn parse_name(text: &str) -> Result<String, String> {
    if (1..=63).contains(&text.len()) {
        return Ok(text.to_owned());
    }
    Err(format!("`{text}` has {} bytes: a name has 1 to 63", text.len()))
}

fn parse_labels(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut labels = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        labels.push(parse_pair(part)?);
    }

    labels.sort();
    match labels.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        Some(pair) => Err(format!("label `{}` is given twice", pair[0].0)),
        None => Ok(labels),
    }
}

fn parse_projects(text: &str) -> Result<Vec<String>, String> {
    let names = Vec::from_iter(text.split(',').map(str::trim).map(str::to_owned));
    match names.iter().find(|name| JobId::parse(name).is_none() || name.contains('.')) {
        Some(wrong) => Err(format!("`{wrong}` is not a project name; to run all jobs, remove the setting")),
        None => Ok(names),
    }
}

/// The default number of slots: one for each processor, up to the limit.
fn processors() -> u32 {
    let count = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    u32::try_from(count).unwrap_or(limits::EXECUTOR_SLOTS).min(limits::EXECUTOR_SLOTS)
}

pub(crate) fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    parse_name(&name).unwrap_or_else(|_| "executor".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::file;
    use std::path::Path;

    fn resolve(text: &str) -> Result<AgentSettings, Failure> {
        let layer = file::parse(text, Path::new("a.toml"), AgentRole::KEYS, AgentRole::COMMAND).unwrap();
        AgentSettings::resolve(&layer, "127.0.0.1:7701")
    }

    #[test]
    fn a_minimal_file_gives_the_defaults() {
        let settings = resolve("data_dir = \"/tmp/x\"").unwrap();
        assert_eq!(settings.endpoints, ["127.0.0.1:7701"]);
        assert_eq!(settings.listen, ANY_LOOPBACK_PORT);
        assert!(settings.slots >= 1 && !settings.name.is_empty());
    }

    #[test]
    fn settings_are_read_from_a_file() {
        let text = "data_dir = \"/tmp/x\"\nendpoints = [\"a:1\", \"b:2\"]\nslots = 4\nname = \"n\"\nlabels = \"b=2,a=1\"";
        let settings = resolve(text).unwrap();
        assert_eq!(settings.endpoints, ["a:1", "b:2"]);
        assert_eq!((settings.slots, settings.name.as_str()), (4, "n"));
        assert_eq!(settings.labels[0], ("a".to_owned(), "1".to_owned()));
    }

    #[test]
    fn wrong_settings_are_named_with_their_line() {
        for (text, part) in [
            ("slots = 0", "a.toml, line 2: slots: `0` is wrong: it must be a whole number from 1 to 1000"),
            ("slots = 1001", "from 1 to 1000"),
            ("name = \"\"", "a.toml, line 2: name"),
            (
                "containers = \"lxc\"",
                "line 2: containers: `lxc` is wrong: it must be podman or docker, or off",
            ),
            ("labels = \"a\"", "write NAME=VALUE"),
            ("labels = \"a=1,a=2\"", "given twice"),
            ("listen = \"10.0.0.1:0\"", "not a loopback address"),
            (
                "advertise = \"0.0.0.0:7800\"",
                "a.toml, line 2: advertise is 0.0.0.0:7800: masters cannot connect",
            ),
            ("advertise = \"[::]:7800\"", "wildcard address"),
            ("advertise = \"[::ffff:0.0.0.0]:7800\"", "wildcard address"),
        ] {
            let failure = resolve(&format!("data_dir = \"/tmp/x\"\n{text}")).unwrap_err();
            assert!(failure.message.contains(part), "{failure}");
        }
        assert!(resolve("").unwrap_err().message.starts_with("data_dir is missing"));
    }
}
