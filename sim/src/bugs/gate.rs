//! The gate: each bug of a fixed list must be noticed within the same number of seeds. It counts seeds instead of time, so the result is the
//! same everywhere.

/// The number of seeds within which every bug must be noticed.
pub(crate) const BUDGET: u64 = 1_000;

/// The list for the core level. Each line has a bug and the number of its seeds, which start at 0.
pub const LIST: &str = include_str!("gate.txt");
/// The list for the stack level, with bugs below the core.
pub const STACK_LIST: &str = include_str!("gate-stack.txt");

/// One bug of the gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its name.
    pub key: String,
    /// This many seeds have noticed it. The gate tries the last of them first.
    pub seeds: u64,
}

/// Reads a list.
///
/// # Errors
/// The first line that is not a name and a number.
pub fn parse(text: &str) -> Result<Vec<Entry>, String> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let entry = line.split_once(' ').and_then(|(key, seeds)| {
                let seeds = seeds.trim().parse().ok().filter(|seeds| *seeds > 0)?;
                Some(Entry { key: key.to_owned(), seeds })
            });
            entry.ok_or_else(|| format!("{line:?}: a line of the gate is a bug and its number of seeds"))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_read_and_nonsense_is_named() {
        let entry = |key: &str, seeds| Entry { key: key.to_owned(), seeds };
        assert_eq!(parse("# a\n\na-b 7\n c 12 \n"), Ok(vec![entry("a-b", 7), entry("c", 12)]));
        for wrong in ["a", "a b", "a 0"] {
            assert!(parse(wrong).unwrap_err().contains("a bug and its number"), "{wrong}");
        }
        assert!(!parse(LIST).unwrap().is_empty() && !parse(STACK_LIST).unwrap().is_empty());
    }

    #[test]
    #[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask noticed")]
    fn the_lists_name_bugs_of_their_level_that_there_are_each_once() {
        for (list, below) in [(LIST, false), (STACK_LIST, true)] {
            let entries = parse(list).unwrap();
            let names: std::collections::BTreeSet<_> =
                entries.iter().map(|entry| entry.key.as_str()).collect();
            assert_eq!(names.len(), entries.len());
            for name in names {
                let layer = crate::bugs::planted::Bug::named(name).map(crate::bugs::planted::layer);
                assert_eq!(layer.map(|layer| layer == "net"), Some(below), "{name}");
            }
        }
    }
}
