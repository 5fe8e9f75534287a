//! Reads what cargo-semver-checks has found, and holds it against the breaks that releases have shipped.

use crate::shell::Outcome;

/// One line of a report.
#[derive(Debug)]
pub(super) struct Finding {
    lint: String,
    /// Such as `variant Upstream:MysqlTls in proto/src/lib.rs:7`.
    text: String,
}

/// An item that a later release has broken, in the way that a lint describes.
#[derive(Debug)]
pub(super) struct Known {
    release: String,
    library: String,
    lint: String,
    item: String,
}

impl Known {
    pub(super) fn is_of(&self, release: &str, library: &str) -> bool {
        self.release == release && self.library == library
    }

    fn excuses(&self, finding: &Finding) -> bool {
        // The first name with a capital is the type. Those behind it are its variants or fields.
        let mut words = finding.text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        self.lint == finding.lint
            && words.find(|word| word.starts_with(char::is_uppercase)) == Some(&self.item)
    }
}

/// Reads lines of the form `RELEASE LIBRARY LINT ITEM...`.
pub(super) fn parse_known(text: &str, releases: &[&str]) -> Outcome<Vec<Known>> {
    let mut known = Vec::new();

    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words = Vec::from_iter(line.split_whitespace());
        let [release, library, lint, _, ..] = words[..] else {
            return Err(format!("`{line}` must have a release, a library, a lint and its items"));
        };
        if !releases.contains(&release) {
            return Err(format!("`{line}`: only {releases:?} have known breaks. Mend the library instead"));
        }

        for item in &words[3..] {
            let [release, library, lint, item] = [release, library, lint, item].map(str::to_owned);
            known.push(Known { release, library, lint, item });
        }
    }
    Ok(known)
}

/// The failures of a report. Each has a heading, a description, and its findings behind `Failed in:`.
pub(super) fn findings(report: &str) -> Outcome<Vec<Finding>> {
    let mut found = Vec::new();

    for section in
        format!("\n{report}").split("\n--- ").filter_map(|section| section.strip_prefix("failure "))
    {
        let lint = section.split(':').next().unwrap_or(section);
        let listed = section.split_once("\nFailed in:\n").map_or("", |(_, listed)| listed);
        let lines = Vec::from_iter(listed.lines().map(str::trim).filter(|line| !line.is_empty()));
        if lines.is_empty() {
            return Err(format!("the report of {lint} is not understood"));
        }

        found.extend(lines.into_iter().map(|text| Finding { lint: lint.to_owned(), text: text.to_owned() }));
    }
    Ok(found)
}

/// Each finding must be known, and each known break must be found, so that the list says what has really happened.
pub(super) fn judge(findings: &[Finding], known: &[&Known]) -> Outcome {
    let mut problems = Vec::new();

    for finding in findings.iter().filter(|finding| !known.iter().any(|known| known.excuses(finding))) {
        problems.push(format!("{} breaks released programs: {}", finding.lint, finding.text));
    }
    for known in known.iter().filter(|known| !findings.iter().any(|finding| known.excuses(finding))) {
        problems.push(format!("{} no longer finds {}: take it off the known breaks", known.lint, known.item));
    }

    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = "
--- failure enum_variant_added: enum variant added on exhaustive enum ---

Description:
A publicly-visible enum without #[non_exhaustive] has a new variant.

Failed in:
  variant Upstream:MysqlTls in proto/src/lib.rs:7
  variant Rule:Upstream in sim/src/oracle/mod.rs:9

--- warning partial_ord_enum_variants_reordered: enum variants reordered ---

Failed in:
  Rule::Late moved from position 1 to 2, in sim/src/oracle/mod.rs:9
";

    fn judged(list: &str) -> Outcome {
        let known = parse_known(list, &["old"])?;
        judge(&findings(REPORT)?, &Vec::from_iter(&known))
    }

    #[test]
    fn only_the_named_items_are_excused_and_only_from_the_named_lint() {
        assert_eq!(judged("old a enum_variant_added Upstream Rule"), Ok(()));

        for (list, why) in [
            ("", "breaks released programs: variant Upstream:MysqlTls"),
            ("old a enum_variant_added Upstream", "breaks released programs: variant Rule:Upstream"),
            ("old a enum_missing Upstream Rule", "enum_variant_added breaks released programs"),
            ("old a enum_variant_added Upstream Rule Mark", "no longer finds Mark"),
            ("last a enum_variant_added Upstream Rule", "Mend the library"),
            ("old a enum_variant_added", "must have a release"),
        ] {
            assert!(judged(list).unwrap_err().contains(why), "{list}");
        }
    }

    #[test]
    fn a_failure_without_findings_is_not_overlooked() {
        assert!(
            findings("--- failure enum_missing: gone ---\nIn a new form")
                .unwrap_err()
                .contains("not understood")
        );
    }
}
