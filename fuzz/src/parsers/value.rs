//! Values of one line: selectors, schedules, tokens, and the durations, sizes and addresses of flags and settings.

use super::first_line;
use quorate::fuzzing::{VALUES, selectors};
use quorate_core::calendar::Calendar;
use quorate_net::fuzzing::{token_of, user_of};
use quorate_proto::{
    v1 as pb,
    v2::{Comparison, Selector},
};

const KEY: &[u8] = b"the key of a cluster";

/// Parses a value. The first line says of which kind: `selector`, `schedule`, `token`, or a name in [`VALUES`].
///
/// # Panics
/// When a value is not read as it is written, when a schedule goes backwards, or when a token proves what was not signed.
pub fn run(bytes: &[u8]) {
    let Some((kind, Ok(text))) = first_line(bytes).map(|(kind, rest)| (kind, str::from_utf8(rest))) else {
        return;
    };

    match kind {
        "selector" => selector(text),
        "schedule" => schedule(text),
        "token" => token(text),
        _ => {
            let Some((_, rewrite)) = VALUES.iter().find(|(name, _)| *name == kind) else { return };
            let Ok((value, written)) = rewrite(text) else { return };
            assert_eq!(rewrite(&written), Ok((value, written)));
        }
    }
}

fn selector(text: &str) {
    let found = match selectors(text) {
        Ok(found) => found,
        Err(why) => return assert!(why.contains(text), "{why:?} does not show the selector"),
    };
    for condition in &found {
        let is_bare = matches!(condition.comparison(), Comparison::Exists | Comparison::Absent);
        assert!(!condition.label.is_empty() && condition.values.is_empty() == is_bare, "{found:?}");
    }

    // A condition in front changes nothing behind it.
    assert_eq!(selectors(&format!("first != a, {text}")).as_ref().map(|all| &all[1..]), Ok(&found[..]));

    for condition in &found {
        let Some(written) = quoted(condition) else { continue };
        assert_eq!(selectors(&written).as_deref(), Ok(std::slice::from_ref(condition)), "as {written}");
    }
}

/// A condition on a list, with each value in quotes. `None`: it is a pattern, or a value has both kinds of quotes.
fn quoted(condition: &Selector) -> Option<String> {
    let sign = match condition.comparison() {
        Comparison::In => "in",
        Comparison::NotIn => "not in",
        _ => return None,
    };
    let quote = |value: &String| {
        let quote = ['"', '\''].into_iter().find(|quote| !value.contains(*quote))?;
        Some(format!("{quote}{value}{quote}"))
    };

    let values: Vec<String> = condition.values.iter().map(quote).collect::<Option<_>>()?;
    Some(format!("{} {sign} ({})", condition.label, values.join(", ")))
}

/// The text has the pattern, the time zone and a time in Unix milliseconds, each on a line.
fn schedule(text: &str) {
    let mut lines = text.lines().map(str::to_owned);
    let cron = lines.next().unwrap_or_default();
    let time_zone = lines.next().unwrap_or_default();
    let after = lines.next().and_then(|line| line.parse().ok()).unwrap_or(0);

    match Calendar::of(&pb::Schedule { cron, time_zone, ..Default::default() }) {
        Err(why) => assert!(why.starts_with("schedule."), "{why:?} names no field"),
        Ok(calendar) => {
            let next = calendar.next(after);
            assert!(next > after || next == u64::MAX, "the run after {after} is at {next}");
            assert!(next == u64::MAX || calendar.next(next - 1) == next, "the run at {next} is missed");
        }
    }
}

/// The text is a token, a user, and each part of a token that is right otherwise.
fn token(text: &str) {
    assert_eq!(user_of(KEY, text), None, "nobody has signed it");

    let token = token_of(KEY, text).expect("each user gets a token");
    assert_eq!(user_of(KEY, &token).as_deref(), Some(text));
    assert_eq!(user_of(b"another key", &token), None);

    for part in token.split('.').filter(|part| *part != text) {
        assert_eq!(user_of(KEY, &token.replace(part, text)), None, "in the place of {part}");
    }
}
