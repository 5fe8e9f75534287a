//! Settings from a TOML file.

use super::{
    document::{self, Node, Notation, Value},
    encoding,
    keys::{self, Key},
    layer::{Layer, Origin},
};
use crate::failure::Failure;
use std::{
    collections::BTreeMap,
    io::{ErrorKind, Read as _},
    path::Path,
};

type Table = BTreeMap<String, Node>;

/// Reads the file at `path`; `-` is stdin.
///
/// # Errors
/// Wrong use: the file cannot be read or is not TOML, a key is unknown, or a value has a kind that no setting has.
pub(crate) fn read(path: &Path, known: &'static [Key], command: &str) -> Result<Layer, Failure> {
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") {
        std::io::stdin().read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|mut file| file.read_to_end(&mut bytes))
    };
    read.map_err(|error| {
        let next = match error.kind() {
            ErrorKind::NotFound => "name an existing file with --config, or give the settings as flags",
            ErrorKind::IsADirectory => "name a file in that directory",
            ErrorKind::PermissionDenied => "give the user that runs Quorate permission to read the file",
            _ => "name another file with --config, or give the settings as flags",
        };
        Failure::usage(format!("configuration file {} cannot be read: {error}", path.display()))
            .with_next(next)
    })?;

    let text = encoding::decode(&bytes)
        .map_err(|why| Failure::usage(format!("configuration file {}: {why}", path.display())))?;
    parse(&text, path, known, command)
}

/// Reads the text of a file; `path` is named in errors.
///
/// # Errors
/// Like [`read`].
pub(crate) fn parse(text: &str, path: &Path, known: &'static [Key], command: &str) -> Result<Layer, Failure> {
    let root = document::toml(text).map_err(|why| Failure::usage(format!("{}, {why}", path.display())))?;
    let mut reader = Reader { path, known, command, layer: Layer::default() };

    if let Value::Map(table) = &root.value {
        reader.table("", table)?;
    }
    Ok(reader.layer)
}

const MEMBER: &str = "1 = { peer = \"host:port\", client = \"host:port\" }";

/// Collects the settings of one file into a layer.
struct Reader<'a> {
    path: &'a Path,
    known: &'static [Key],
    command: &'a str,
    layer: Layer,
}

impl Reader<'_> {
    /// Reads the settings in a table. `prefix` is the table's dotted name with its final dot, or empty at the top.
    fn table(&mut self, prefix: &str, table: &Table) -> Result<(), Failure> {
        for (key, value) in table {
            let name = format!("{prefix}{key}");
            let line = value.line;
            let origin = Origin::File(self.path.to_owned(), line);

            if let Some(found) = keys::find(self.known, &name) {
                let text = match (&value.value, found.name) {
                    (Value::Map(table), "members") => self.members(table, line)?,
                    (Value::Map(table), "labels" | "resources") => self.labels(&name, table, line)?,
                    _ => scalar(value).ok_or_else(|| self.wrong(line, &name, &expectation(found)))?,
                };
                self.layer.set(found.name, text, origin);
            } else if let (Value::Map(table), true) = (&value.value, self.is_table(&name)) {
                self.table(&format!("{name}."), table)?;
            } else {
                return Err(self.unknown(line, &name));
            }
        }
        Ok(())
    }

    /// Whether the name is a table that contains settings.
    fn is_table(&self, name: &str) -> bool {
        self.known.iter().any(|key| key.name.strip_prefix(name).is_some_and(|rest| rest.starts_with('.')))
    }

    /// Converts `[members]` with `1 = { peer = "host:port", client = "host:port" }` to the text that the flag takes.
    fn members(&self, table: &Table, line: usize) -> Result<String, Failure> {
        let form = &format!("write {MEMBER}");
        let mut parts = Vec::new();
        for (id, value) in table {
            let line = value.line.max(line);
            let name = format!("members.{id}");

            let Value::Map(fields) = &value.value else { return Err(self.wrong(line, &name, form)) };
            let mut peer = None;
            let mut client = None;
            for (field, value) in fields {
                let slot = match field.as_str() {
                    "peer" => &mut peer,
                    "client" => &mut client,
                    other => {
                        return Err(self.unknown(line, &format!("{name}.{other}")).with_next(form.as_str()));
                    }
                };
                *slot = Some(scalar(value).ok_or_else(|| self.wrong(line, &name, form))?);
            }

            let (Some(peer), Some(client)) = (peer, client) else {
                return Err(self.wrong(line, &name, form));
            };
            parts.push(format!("{id}={peer}/{client}"));
        }
        Ok(parts.join(","))
    }

    /// Converts `[labels]` or `[resources]`, with entries such as `zone = "a"`, to the text that the flag takes.
    fn labels(&self, of: &str, table: &Table, line: usize) -> Result<String, Failure> {
        let mut parts = Vec::new();
        for (label, value) in table {
            let line = value.line.max(line);
            let name = format!("{of}.{label}");
            let text = match &value.value {
                Value::Text(number) if value.notation == Notation::Float => Some(number.clone()),
                Value::List(_) => None,
                _ => scalar(value),
            };
            let text = text.ok_or_else(|| self.wrong(line, &name, "write a string"))?;

            if text.contains(',') || label.contains([',', '=']) {
                return Err(self.wrong(
                    line,
                    &name,
                    "a label cannot contain a comma, and its name cannot contain =",
                ));
            }
            parts.push(format!("{label}={text}"));
        }
        Ok(parts.join(","))
    }

    fn wrong(&self, line: usize, name: &str, form: &str) -> Failure {
        Failure::usage(format!(
            "{}, line {line}: {name} has a value of the wrong type: {form}",
            self.path.display()
        ))
    }

    fn unknown(&self, line: usize, name: &str) -> Failure {
        let meant = keys::nearest(name, self.known.iter().map(|key| key.name));
        let meant = meant.map(|known| format!("; did you mean `{known}`?")).unwrap_or_default();
        Failure::usage(format!("{}, line {line}: unknown key `{name}`{meant}", self.path.display()))
            .with_next(format!("correct or remove the key; `{} --help` lists all settings", self.command))
    }
}

/// Advice on how to write the value of `key` in a file.
fn expectation(key: &Key) -> String {
    match (key.name, key.value) {
        ("members", _) => format!("write [members], and in it {MEMBER}"),
        (_, "") => "write true or false".to_owned(),
        // The kinds of values for which users write a plain number.
        (_, "DURATION") => "write it in quotes with its unit, such as \"500ms\"".to_owned(),
        (_, "SIZE") => "write it in quotes with its unit, such as \"64KiB\"".to_owned(),
        (_, value) => format!("write a {value}"),
    }
}

/// A value as the text that its flag takes. `None`: no setting has such a value.
fn scalar(node: &Node) -> Option<String> {
    match &node.value {
        Value::Text(text) => (node.notation == Notation::Plain).then(|| text.clone()),
        Value::List(items) => {
            let items: Option<Vec<String>> = items.iter().map(scalar).collect();
            items.map(|items| items.join(","))
        }
        Value::Map(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{agent::AgentRole, keys::Role as _, server::ServerRole};

    fn parse_server(text: &str) -> Result<Layer, Failure> {
        parse(text, Path::new("q.toml"), ServerRole::KEYS, ServerRole::COMMAND)
    }

    #[test]
    fn tables_and_dotted_keys_give_the_same_settings() {
        let tables = parse_server("node = 2\ninsecure = true\n[timing]\nheartbeat = \"60ms\"\n").unwrap();
        let dotted = parse_server("node = 2\ninsecure = true\n\ntiming.heartbeat = \"60ms\"\n").unwrap();
        assert_eq!(tables, dotted);
        assert_eq!(tables.get("timing.heartbeat").unwrap().text, "60ms");
        assert_eq!(tables.get("timing.heartbeat").unwrap().origin, Origin::File("q.toml".into(), 4));
    }

    #[test]
    fn members_are_a_table_or_a_text() {
        let table = parse_server(
            "[members]\n1 = { peer = \"a:2\", client = \"a:1\" }\n2 = { peer = \"b:2\", client = \"b:1\" }",
        );
        assert_eq!(table.unwrap().get("members").unwrap().text, "1=a:2/a:1,2=b:2/b:1");
        assert_eq!(
            parse_server("members = \"1=a:2/a:1\"").unwrap().get("members").unwrap().text,
            "1=a:2/a:1"
        );
    }

    #[test]
    fn labels_are_a_table_or_a_text() {
        let parse = |text| parse(text, Path::new("a.toml"), AgentRole::KEYS, AgentRole::COMMAND);
        let labels = parse("[labels]\nzone = \"a\"\nrack = 7\nversion = 1.50\n").unwrap();
        assert_eq!(labels.get("labels").unwrap().text, "rack=7,version=1.50,zone=a");
        let failure = parse("slots = 1\nlabels = { zone = \"a,b\" }\n").unwrap_err();
        assert!(
            failure.message.contains("line 2: labels.zone") && failure.message.contains("comma"),
            "{failure}"
        );
    }

    #[test]
    fn an_unknown_key_is_named_with_its_line_and_the_nearest_known_one() {
        let failure = parse_server("node = 1\n\n[timing]\nhartbeat = \"50ms\"\n").unwrap_err();
        assert_eq!(
            failure.message,
            "q.toml, line 4: unknown key `timing.hartbeat`; did you mean `timing.heartbeat`?"
        );
        assert_eq!(failure.kind, crate::failure::Kind::Usage);
        assert!(failure.next.unwrap().contains("quorate server --help"));
        let failure = parse_server("[colour]\nred = 1").unwrap_err();
        assert_eq!(failure.message, "q.toml, line 1: unknown key `colour`");
        let failure = parse_server("[members]\n1 = { pear = \"a:1\", client = \"a:2\" }").unwrap_err();
        assert!(failure.message.contains("line 2: unknown key `members.1.pear`"), "{failure}");
    }

    #[test]
    fn invalid_toml_and_values_of_a_wrong_kind_are_refused_with_their_line() {
        let failure = parse_server("node = 1\nnode = 2\n").unwrap_err();
        assert!(failure.message.starts_with("q.toml, line 2: invalid TOML"), "{failure}");
        let failure = parse_server("node = 1\ncluster_token = \u{201c}a\u{201d}\n").unwrap_err();
        assert!(failure.message.contains("line 2") && failure.message.contains("\\u{201c}"), "{failure}");
        let failure = parse_server("\nnode = 1.5\n").unwrap_err();
        assert!(
            failure.message.starts_with("q.toml, line 2: node has a value of the wrong type"),
            "{failure}"
        );
        for value in ["0x10", "1979-05-27", "[1, 1.5]"] {
            let failure = parse_server(&format!("node = {value}")).unwrap_err();
            assert!(failure.message.contains("node has a value of the wrong type"), "{failure}");
        }
        let failure = parse_server("[node]\nx = 1\n").unwrap_err();
        assert!(
            failure.message.starts_with("q.toml, line 1: node has a value of the wrong type"),
            "{failure}"
        );
        let failure = parse_server("[members]\n1 = \"a:1\"\n").unwrap_err();
        assert!(
            failure.message.starts_with("q.toml, line 2: members.1 has a value of the wrong type"),
            "{failure}"
        );
    }
}
