//! Reads etcd's flags, variables and file, as <https://etcd.io/docs/v3.6/op-guide/configuration/> describes them: a flag wins
//! over a variable, and with a file both are ignored.

use super::table::{HONOURED, Treatment, is_switch, treatment};
use crate::{config::values::parse_bool, failure::Failure};
use std::{collections::BTreeMap, path::Path};

/// The settings that were given, by the names of their flags.
#[derive(Debug, Default)]
pub(super) struct Given(BTreeMap<String, Setting>);

#[derive(Debug)]
struct Setting {
    text: String,
    /// The flag, variable or key of a file that gave it, for messages.
    origin: String,
}

/// The flag for a key of the file. There, the settings of TLS are in two tables, and some have shorter names.
fn flag_of(path: &str) -> String {
    match path.split_once("-transport-security/") {
        Some((side, name)) if name.starts_with("allowed-") => format!("{side}-cert-{name}"),
        Some(("client", name)) if name != "crl-file" => name.to_owned(),
        Some((side, name)) => format!("{side}-{name}"),
        // etcd ignores this key outside of its table. To honour it there would make logins of certificates.
        None if path == "client-cert-auth" => format!("({path})"),
        None => path.to_owned(),
    }
}

/// The digits of a whole number that is written with an exponent, as Helm writes large ones: `8.589934592e+09`.
fn whole_number(text: &str) -> Option<String> {
    let number: f64 = text.parse().ok()?;
    (text.contains("e+") && number.fract() == 0.0).then(|| format!("{number:.0}"))
}

impl Given {
    /// `settings_of` reads the file that `config-file` names.
    pub(super) fn read(
        arguments: Vec<String>,
        variables: impl Iterator<Item = (String, String)>,
        settings_of: impl FnOnce(&Path) -> Result<BTreeMap<String, String>, String>,
    ) -> Result<Self, Failure> {
        let mut given = Self::default();
        for (variable, text) in variables {
            if let Some(name) = variable.strip_prefix("ETCD_") {
                given.set(
                    &name.to_ascii_lowercase().replace('_', "-"),
                    text,
                    format!("environment variable {variable}"),
                );
            }
        }

        let is_value = |word: &String| !word.starts_with('-') || word.parse::<i64>().is_ok();
        let mut arguments = arguments.into_iter().peekable();
        while let Some(word) = arguments.next() {
            let flag = word.trim_start_matches('-');
            let (name, text) = flag
                .split_once('=')
                .map_or_else(|| (flag, arguments.next_if(is_value)), |it| (it.0, Some(it.1.to_owned())));

            if flag == word || !(name.starts_with("experimental-") || treatment(name).is_some()) {
                return Err(Failure::usage(format!("`{word}` is not an etcd flag"))
                    .with_next("see `quorate etcd --help`"));
            }
            if text.is_none() && treatment(name) == Some(Treatment::Honoured) && !is_switch(name) {
                return Err(Failure::usage(format!("flag --{name} needs a value")));
            }

            given.set(name, text.unwrap_or_else(|| "true".to_owned()), format!("flag --{name}"));
        }

        Ok(match given.0.remove("config-file") {
            Some(Setting { text: file, .. }) => {
                given.replaced_by(&file, settings_of(Path::new(&file)).map_err(Failure::usage)?)
            }
            None => given,
        })
    }

    /// Takes their effect from the settings that only find the members of a new cluster.
    pub(super) fn forget_founding(&mut self) {
        self.0.remove("initial-cluster");

        let of_discovery = Vec::from_iter(self.0.extract_if(.., |name, _| name.starts_with("discovery")));
        self.0.extend(of_discovery.into_iter().map(|(name, setting)| (format!("({name})"), setting)));
    }

    /// Refuses the settings that it would be unsafe to ignore.
    pub(super) fn refuse_unsafe(&self) -> Result<(), Failure> {
        // A refused setting does no harm while it is switched off.
        let mut wanted =
            self.0.iter().filter(|(_, it)| it.text != "off" && parse_bool(&it.text) != Ok(false));
        let refusal = |name| match treatment(name)? {
            Treatment::Refused(advice) => Some(advice),
            Treatment::Honoured | Treatment::Meaningless(_) | Treatment::Missing(_) => None,
        };
        match wanted.find_map(|(name, it)| Some((&it.origin, refusal(name)?))) {
            Some((origin, why)) => Err(Failure::usage(format!("{origin} is not supported: {why}"))),
            None => Ok(()),
        }
    }

    /// Stores a setting under its name without `experimental-`. An empty text removes the setting.
    fn set(&mut self, name: &str, text: String, origin: String) {
        let name = name.strip_prefix("experimental-").unwrap_or(name);
        match text.as_str() {
            "" => self.0.remove(name),
            _ => self.0.insert(name.to_owned(), Setting { text, origin }),
        };
    }

    /// Replaces all settings by those of a file. The old ones stay under names in parentheses, which have no effect, so that
    /// [`ignored`](Self::ignored) reports them.
    fn replaced_by(self, file: &str, settings: BTreeMap<String, String>) -> Self {
        let mut given = Self(self.0.into_iter().map(|(name, it)| (format!("({name})"), it)).collect());
        for (path, text) in settings {
            // A list comes as `[one other]`.
            let items = text
                .strip_prefix('[')
                .and_then(|it| it.strip_suffix(']'))
                .filter(|_| path.contains("/allowed-") || path == "/cipher-suites");
            let text = items.map(|items| items.replace(' ', ",")).unwrap_or(text);
            given.set(&flag_of(&path[1..]), text, format!("{file}: {}", &path[1..]));
        }
        given
    }

    /// The origins of the settings that have no effect.
    pub(super) fn ignored(&self) -> Vec<&str> {
        let has_no_effect =
            |name| !matches!(treatment(name), Some(Treatment::Honoured | Treatment::Refused(_)));
        let ignored = self.0.iter().filter(|(name, _)| has_no_effect(name));
        ignored.map(|(_, setting)| setting.origin.as_str()).collect()
    }

    /// The text of a setting, or its default.
    pub(super) fn text(&self, name: &str) -> &str {
        let default = || HONOURED.iter().find(|setting| setting.0 == name).map_or("", |setting| setting.1);
        self.0.get(name).map_or_else(default, |setting| setting.text.as_str())
    }

    /// Parses a setting, or its default. An error names the setting's origin.
    pub(super) fn parse<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, Failure> {
        let origin = self.0.get(name).map_or_else(|| format!("--{name}"), |setting| setting.origin.clone());
        let text = self.text(name);
        parse(whole_number(text).as_deref().unwrap_or(text))
            .map_err(|why| Failure::usage(format!("{origin}: {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Given, String> {
        let variables =
            [("ETCD_NAME", "variable"), ("ETCD_DATA_DIR", "d"), ("ETCD_SERVICE_HOST", "h"), ("HOME", "h")];
        let variables = variables.into_iter().map(|(name, text)| (name.to_owned(), text.to_owned()));
        Given::read(line.split(' ').map(str::to_owned).collect(), variables, |_| {
            unreachable!("no file is named")
        })
        .and_then(|given| given.refuse_unsafe().map(|()| given))
        .map_err(|failure| failure.message)
    }

    #[test]
    fn flags_are_read_as_go_reads_them_and_those_without_an_effect_are_named() {
        let given = read("-name a --pre-vote --quota-backend-bytes -1 --auto-tls=false --experimental-watch-progress-notify-interval=5s").unwrap();
        let names =
            ["name", "data-dir", "quota-backend-bytes", "watch-progress-notify-interval", "max-txn-ops"];
        assert_eq!(names.map(|name| given.text(name)), ["a", "d", "-1", "5s", "128"]);
        assert_eq!(given.ignored(), ["flag --pre-vote", "environment variable ETCD_SERVICE_HOST"]);
    }

    #[test]
    fn a_file_turns_logins_by_certificate_on_only_where_etcd_reads_that() {
        for (path, logs_in) in [
            ("/client-transport-security/client-cert-auth", "true"),
            ("/peer-transport-security/client-cert-auth", "false"),
            ("/client-cert-auth", "false"),
        ] {
            let arguments = vec!["--config-file=f".to_owned(), "--client-cert-auth".to_owned()];
            let file = BTreeMap::from([(path.to_owned(), "true".to_owned())]);
            let given = Given::read(arguments, std::iter::empty(), |_| Ok(file)).map_err(|it| it.message);
            assert_eq!(given.unwrap().text("client-cert-auth"), logs_in, "{path}");
        }
    }

    #[test]
    fn what_is_misspelled_or_would_be_unsafe_to_ignore_is_refused() {
        for (line, said) in [
            ("--data-dri d", "`--data-dri` is not an etcd flag"),
            ("name", "`name` is not an etcd flag"),
            ("--name --pre-vote", "--name needs a value"),
            ("--discovery-srv example.org", "list the members in --initial-cluster"),
        ] {
            assert!(read(line).unwrap_err().contains(said), "{line}");
        }
    }
}
