//! The rights of a database's user.

use mysql_async::{Conn, prelude::Queryable as _};
use quorate_migration::{name::TableName, pattern::Pattern};

/// The rights of a server's user, as `SHOW GRANTS` prints them: a list of rights, and what they are on.
pub(super) struct Grants(Vec<(String, String)>);

impl Grants {
    pub(super) async fn read(connection: &mut Conn) -> mysql_async::Result<Self> {
        let parts = |line: &String| {
            let (rights, rest) = line.strip_prefix("GRANT ")?.split_once(" ON ")?;
            Some((rights.to_owned(), rest.rsplit_once(" TO ")?.0.to_owned()))
        };
        Ok(Self(connection.query::<String, _>("SHOW GRANTS").await?.iter().filter_map(parts).collect()))
    }

    /// Whether the user has a right on a table or a schema, or on the server for an empty name.
    pub(super) fn has(&self, right: &str, name: &TableName) -> bool {
        let covers = |object: &str| match object.strip_prefix('`').and_then(|it| it.strip_suffix("`.*")) {
            Some(schemas) => is_like(&schemas.replace("``", "`"), &name.schema),
            None => object == "*.*" || object == name.to_string(),
        };
        let mut granted = self
            .0
            .iter()
            .filter(|(_, object)| covers(object))
            .flat_map(|(rights, _)| rights.split(',').map(str::trim));
        granted.any(|it| it == right || it == "ALL PRIVILEGES")
    }
}

/// Whether a name matches a pattern of `LIKE`.
fn is_like(pattern: &str, name: &str) -> bool {
    let mut expression = String::from("~^");
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        expression += &match letter {
            '%' => ".*".to_owned(),
            '_' => ".".to_owned(),
            '\\' => format!("\\x{{{:x}}}", u32::from(letters.next().unwrap_or(letter))),
            _ => format!("\\x{{{:x}}}", u32::from(letter)),
        };
    }
    !name.is_empty() && Pattern::new(&(expression + "$"), true).is_ok_and(|pattern| pattern.matches(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_right_holds_for_what_its_grant_names() {
        let grants =
            [("SELECT,INDEX, RELOAD", "*.*"), ("ALL PRIVILEGES", r"`shop\_%`.*"), ("DROP", "`a`.`t`")];
        let grants = Grants(grants.map(|(rights, object)| (rights.to_owned(), object.to_owned())).into());
        let has = |right, schema: &str, table: &str| grants.has(right, &TableName::new(schema, table));

        assert!(
            has("RELOAD", "", "")
                && has("INDEX", "", "")
                && has("ALTER", "shop_1", "t")
                && has("DROP", "a", "t")
        );
        assert!(!has("ALTER", "shop21", "t") && !has("DROP", "a", "") && !has("DROP", "", ""));
    }
}
