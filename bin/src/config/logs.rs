//! Settings of the log on stderr: its level and its format.

use super::{keys::Key, layer::Layer, moved_modules::with_present_paths, values::one_of};
use crate::{
    failure::Failure,
    output::{self, limit, stderr},
};
use std::sync::LazyLock;
use tracing_subscriber::{
    EnvFilter, fmt::time::SystemTime, layer::SubscriberExt as _, util::SubscriberInitExt as _,
};

/// Key of [`Logs::format`].
pub(crate) const FORMAT: Key = Key {
    name: "log.format",
    flag: "log-format",
    variable: "QUORATE_LOG_FORMAT",
    value: "human|json",
    help: "Format of the log lines on stderr [default: human]",
};
/// Key of [`Logs::level`].
pub(crate) const LEVEL: Key = Key {
    name: "log.level",
    flag: "log-level",
    variable: "QUORATE_LOG_LEVEL",
    value: "LEVEL",
    help: "Minimum log level: error, warn, info, debug or trace. Also accepts a filter such as \
           info,quorate_net=debug [default: info]",
};

/// The settings of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Logs {
    /// One JSON object per line.
    pub(crate) json: bool,
    /// A level, or a filter by module.
    pub(crate) level: String,
}

impl Logs {
    /// Reads the two settings.
    ///
    /// # Errors
    /// Wrong use: an unknown format or level.
    pub(crate) fn resolve(layer: &Layer) -> Result<Self, Failure> {
        let json = layer
            .read(FORMAT.name, false, |text| one_of(text, "format", &[("human", false), ("json", true)]))?;
        let level = layer.read(LEVEL.name, "info".to_owned(), level)?;
        Ok(Self { json, level })
    }

    /// Starts logging to stderr, without blocking any caller. Only the first call in a process has an effect.
    pub(crate) fn start(&self) {
        static LIMIT: LazyLock<limit::Limit> = LazyLock::new(limit::Limit::default);

        let level = with_present_paths(&self.level);
        // The audit log is written whatever the level is, unless a filter names its target.
        let Ok(filter) = EnvFilter::try_new(format!("{}=info,{level}", quorate_net::AUDIT)) else {
            return;
        };

        stderr::detach(self.json, limit::ROUND, || LIMIT.round());
        let builder = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_timer(SystemTime)
            .with_writer(|| stderr::Lines)
            .with_ansi(output::has_colours(&std::io::stderr()));

        // Repeated lines are not limited at the levels debug and trace.
        let limit = (!self.is_detailed()).then_some(&*LIMIT);
        // Fails only if logging was started before.
        let _started = if self.json {
            builder.json().finish().with(limit).try_init()
        } else {
            builder.finish().with(limit).try_init()
        };
    }

    fn is_detailed(&self) -> bool {
        let level = self.level.to_ascii_lowercase();
        level.contains("debug") || level.contains("trace")
    }

    /// The format and the level, as a configuration file spells them.
    pub(crate) fn names(&self) -> (&'static str, &str) {
        (if self.json { "json" } else { "human" }, &self.level)
    }
}

/// A level by its name, or a filter by module.
fn level(text: &str) -> Result<String, String> {
    let word = text.trim().to_ascii_lowercase();
    let word = if word == "warning" { "warn".to_owned() } else { word };
    if ["off", "error", "warn", "info", "debug", "trace"].contains(&word.as_str()) {
        return Ok(word);
    }

    // `EnvFilter` takes any word for the name of a module, so a single word is refused here.
    match EnvFilter::try_new(text) {
        Ok(_) if text.contains(['=', ',']) => Ok(text.to_owned()),
        _ => Err(format!(
            "`{text}` is not a log level: it must be error, warn, info, debug, trace, or a filter"
        )),
    }
}
