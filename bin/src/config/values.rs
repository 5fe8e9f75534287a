//! Parses and formats the values of settings: durations, numbers, members, addresses.

use quorate_core::{contract::MemberAddress, types::NodeId};
use std::{collections::BTreeMap, time::Duration};

/// The masters of a cluster by their ids.
pub(crate) type Members = BTreeMap<NodeId, MemberAddress>;

/// The units that [`format_duration`] writes, each in microseconds, the smallest first.
const UNITS: [(&str, u64); 5] =
    [("us", 1), ("ms", 1_000), ("s", 1_000_000), ("m", 60_000_000), ("h", 3_600_000_000)];
/// Units that are accepted, but never written.
const LONG_UNITS: [(&str, u64); 2] = [("d", 86_400_000_000), ("w", 604_800_000_000)];
/// Other names of the units that are accepted.
const UNIT_NAMES: [(&str, &[&str]); 7] = [
    ("us", &["\u{b5}s", "\u{3bc}s", "usec", "microseconds"]),
    ("ms", &["msec", "millisecond", "milliseconds"]),
    ("s", &["sec", "secs", "second", "seconds"]),
    ("m", &["min", "mins", "minute", "minutes"]),
    ("h", &["hr", "hrs", "hour", "hours"]),
    ("d", &["day", "days"]),
    ("w", &["week", "weeks"]),
];
const MEMBER_FORM: &str = "1=host:peerport/host:clientport,2=...";

/// Parses a duration such as `500ms`, `0.5 s`, `2m` or `1m30s`.
///
/// # Errors
/// A message that shows a valid duration.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || {
        format!(
            "`{text}` is not a duration: write a number with a unit (us, ms, s, m, h, d, w), such as 500ms, 5s or 2m"
        )
    };

    let lower = text.trim().to_lowercase();
    let mut rest = lower.as_str();
    let mut sum: u64 = 0;
    if rest.is_empty() {
        return Err(wrong());
    }

    while !rest.is_empty() {
        let digits = rest.find(|letter: char| !letter.is_ascii_digit() && letter != '.').ok_or_else(wrong)?;
        let (number, behind) = rest.split_at(digits);
        let behind = behind.trim_start();
        let letters = behind.find(|letter: char| !letter.is_alphabetic()).unwrap_or(behind.len());
        let (unit, behind) = behind.split_at(letters);

        let named = |(_, names): &&(&str, &[&str])| names.contains(&unit);
        let unit = UNIT_NAMES.iter().find(named).map_or(unit, |(short, _)| short);
        let (_, factor) =
            UNITS.iter().chain(&LONG_UNITS).find(|(name, _)| *name == unit).ok_or_else(wrong)?;

        let part = parse_decimal(number, *factor).ok_or_else(wrong)?;
        sum = sum.checked_add(part).ok_or_else(wrong)?;
        rest = behind.trim_start();
    }
    Ok(Duration::from_micros(sum))
}

/// A number such as `3` or `0.05`, multiplied by `factor`, if the result is whole.
pub(super) fn parse_decimal(text: &str, factor: u64) -> Option<u64> {
    let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !digits(whole) || !digits(part) {
        return None;
    }

    let part = part.trim_end_matches('0');
    let scale = 10_u128.checked_pow(u32::try_from(part.len()).ok()?)?;
    let factor = u128::from(factor);
    let part = if part.is_empty() { 0 } else { part.parse::<u128>().ok()?.checked_mul(factor)? };
    let sum = whole.parse::<u128>().ok()?.checked_mul(factor)?.checked_add(part / scale)?;
    u64::try_from(sum).ok().filter(|_| part % scale == 0)
}

/// Parses a duration of at least a millisecond.
///
/// # Errors
/// The text is no duration, or a shorter one.
pub(crate) fn parse_period(text: &str) -> Result<Duration, String> {
    let period = parse_duration(text)?;
    if period < Duration::from_millis(1) {
        return Err(format!("`{text}` is too short: it must be at least 1ms"));
    }
    Ok(period)
}

/// Parses the drift of clocks in parts per million, 0 to 100,000.
///
/// # Errors
/// The text is no number in that range.
pub(crate) fn parse_drift(text: &str) -> Result<u32, String> {
    parse_number(text, 0, 100_000).map(|number| number as u32)
}

/// Formats a duration so that [`parse_duration`] returns the same one, rounded down to microseconds.
pub(crate) fn format_duration(duration: Duration) -> String {
    let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
    let (unit, factor) =
        UNITS.iter().rev().find(|(_, factor)| micros != 0 && micros % factor == 0).unwrap_or(&("s", 1));
    format!("{}{unit}", micros / factor)
}

/// Whole milliseconds of a duration; saturates.
pub(crate) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Parses one of a few words, ignoring case.
///
/// # Errors
/// A message that lists the words. It calls the value `what`.
pub(crate) fn one_of<T: Copy>(text: &str, what: &str, words: &[(&str, T)]) -> Result<T, String> {
    let found = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text.trim()));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        format!("`{text}` is not a valid {what}: it must be {}", words.join(" or "))
    })
}

/// Reads `true` or `false`.
///
/// # Errors
/// The text is none of the usual words for true and false.
pub(crate) fn parse_bool(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "1" | "yes" | "on" => Ok(true),
        "false" | "0" | "no" | "off" => Ok(false),
        _ => Err(format!("`{text}` is neither true nor false")),
    }
}

/// Parses a number within a range.
///
/// # Errors
/// A message that names the range.
pub(crate) fn parse_number(text: &str, least: u64, most: u64) -> Result<u64, String> {
    match text.trim().parse::<u64>() {
        Ok(number) if (least..=most).contains(&number) => Ok(number),
        _ if most == u64::MAX => {
            Err(format!("`{text}` is wrong: it must be a whole number of at least {least}"))
        }
        _ => Err(format!("`{text}` is wrong: it must be a whole number from {least} to {most}")),
    }
}

/// Parses a size of at least 1 KiB, in bytes, KiB, MiB or GiB.
///
/// # Errors
/// The text is no size, is too small, or has an ambiguous unit such as `MB`.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let lower = text.trim().to_ascii_lowercase();
    let digits = lower.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(lower.len());
    let (number, unit) = lower.split_at(digits);
    let right =
        "it must be at least 1024 bytes, written as a number or with a unit, such as 64KiB, 256MiB or 1GiB";

    let shift = match unit.trim_start() {
        "" | "b" | "bytes" => 0,
        "kib" => 10,
        "mib" => 20,
        "gib" => 30,
        "tib" => 40,
        "k" | "kb" | "m" | "mb" | "g" | "gb" | "t" | "tb" => {
            return Err(format!(
                "`{text}` is ambiguous, because the unit can mean a power of 1000 or of 1024: {right}"
            ));
        }
        _ => return Err(format!("`{text}` is wrong: {right}")),
    };

    parse_decimal(number, 1 << shift)
        .filter(|&bytes| bytes >= 1024)
        .ok_or_else(|| format!("`{text}` is wrong: {right}"))
}

/// Parses `host:port`. Port 0 is accepted only with `any_port`, where the system may choose one.
///
/// # Errors
/// A message that shows a valid address.
pub(crate) fn parse_address(text: &str, any_port: bool) -> Result<String, String> {
    let text = text.trim();
    let wrong = || format!("`{text}` is not an address: write host:port, such as 127.0.0.1:7701");
    let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
    let port: u16 = port.parse().map_err(|_| wrong())?;

    let bare_v6 = host.contains(':') && !(host.starts_with('[') && host.ends_with(']'));
    if host.is_empty() || bare_v6 || host.contains(['/', ',', '=', ' ']) || (port == 0 && !any_port) {
        return Err(wrong());
    }
    Ok(text.to_owned())
}

/// Whether an address is one like `0.0.0.0:7701`, at which a server can listen, and which nobody else can call.
pub(crate) fn names_no_machine(address: &str) -> bool {
    address.parse::<std::net::SocketAddr>().is_ok_and(|it| it.ip().to_canonical().is_unspecified())
}

/// Parses a comma-separated list of addresses, such as `127.0.0.1:7701,127.0.0.1:7711`.
///
/// # Errors
/// The first address that is wrong.
pub(crate) fn parse_endpoints(text: &str) -> Result<Vec<String>, String> {
    let parts: Vec<&str> = text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        return Err(
            "the list of endpoints is empty: name at least one master, such as 127.0.0.1:7701".to_owned()
        );
    }

    parts.into_iter().map(parse_endpoint).collect()
}

fn parse_endpoint(text: &str) -> Result<String, String> {
    // The scheme is kept, so that a client without TLS refuses the endpoint.
    if let Some(address) = text.strip_prefix("https://") {
        return Ok(format!("https://{}", parse_address(address.trim_end_matches('/'), false)?));
    }

    let address = text.strip_prefix("http://").map_or(text, |address| address.trim_end_matches('/'));
    parse_address(address, false)
}

/// Parses the masters of a cluster: `1=host:peerport/host:clientport,2=...`.
///
/// # Errors
/// The first member that is invalid, or repeats an id or an address.
pub(crate) fn parse_members(text: &str) -> Result<Members, String> {
    let mut members = Members::new();
    let mut taken: BTreeMap<String, u64> = BTreeMap::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let wrong = || format!("`{part}` is not a valid member: write {MEMBER_FORM}");
        let (id, addresses) = part.split_once('=').ok_or_else(wrong)?;
        let (peer, client) = addresses.split_once('/').ok_or_else(wrong)?;
        let id = parse_number(id.trim(), 1, u64::MAX).map_err(|why| format!("member id {why}"))?;
        let address = MemberAddress {
            peer: parse_address(peer, false).map_err(|why| format!("member {id}, peer address: {why}"))?,
            client: parse_address(client, false)
                .map_err(|why| format!("member {id}, client address: {why}"))?,
        };

        for used in [&address.peer, &address.client] {
            if let Some(other) = taken.insert(used.clone(), id) {
                return Err(format!(
                    "{used} is named for member {other} and for member {id}: each address can be used once"
                ));
            }
        }
        if members.insert(NodeId(id), address).is_some() {
            return Err(format!("member {id} is named twice: give each member an id of its own"));
        }
    }

    if members.is_empty() {
        return Err(format!("the list of members is empty: write {MEMBER_FORM}"));
    }
    Ok(members)
}

/// Formats members so that [`parse_members`] returns the same ones.
pub(crate) fn format_members(members: &Members) -> String {
    let parts: Vec<String> =
        members.iter().map(|(id, address)| format!("{id}={}/{}", address.peer, address.client)).collect();
    parts.join(",")
}

/// Parses `NAME=VALUE`.
///
/// # Errors
/// The text has no `=`, or no name before it.
pub(crate) fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(format!("`{text}` is wrong: write NAME=VALUE")),
    }
}

/// Parses the id of a lease, which is hexadecimal.
pub(crate) fn parse_lease_id(text: &str) -> Result<i64, String> {
    let id = u64::from_str_radix(text.trim(), 16).map(u64::cast_signed);
    id.map_err(|_| {
        format!(
            "`{text}` is not a lease ID: write up to 16 hexadecimal digits, as `quorate lease list` prints them"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_and_written() {
        for (text, micros) in
            [("500ms", 500_000), ("5s", 5_000_000), ("2m", 120_000_000), ("1h", 3_600_000_000), ("7us", 7)]
        {
            assert_eq!(parse_duration(text), Ok(Duration::from_micros(micros)));
            assert_eq!(format_duration(Duration::from_micros(micros)), text);
        }
        for (text, millis) in [
            ("1m30s", 90_000),
            ("1 m 30 s", 90_000),
            ("50 ms", 50),
            ("0.05s", 50),
            ("1.5h", 5_400_000),
            (" 50MS ", 50),
            ("2 minutes", 120_000),
            ("1.50sec", 1_500),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(format_duration(Duration::from_millis(1_500)), "1500ms");
        assert_eq!(parse_duration(&format_duration(Duration::ZERO)), Ok(Duration::ZERO));
    }

    #[test]
    fn invalid_durations_are_refused_with_an_example() {
        for text in [
            "",
            "5",
            "s",
            ".5s",
            "5.s",
            "1.2.3s",
            "-5s",
            "5y",
            "0,5s",
            "0.1us",
            "5 ms 3",
            "99999999999999999999s",
            "18446744073709551615h",
        ] {
            let why = parse_duration(text).unwrap_err();
            assert!(why.contains(text) && why.contains("500ms"), "{why}");
        }
    }

    #[test]
    fn sizes_are_read_and_invalid_ones_refused() {
        for (text, bytes) in [
            ("1024", 1024),
            ("64KiB", 65_536),
            ("3 MiB", 3 << 20),
            ("1GiB", 1 << 30),
            ("1.5gib", 3 << 29),
            ("2048 B", 2048),
        ] {
            assert_eq!(parse_size(text), Ok(bytes));
        }
        let why = parse_size("1MB").unwrap_err();
        assert!(why.contains("1000") && why.contains("256MiB"), "{why}");
        for text in ["", "1023", "10G", "-1KiB", "1.0001KiB", "KiB", "99999999999GiB", "1 2KiB"] {
            let why = parse_size(text).unwrap_err();
            assert!(why.contains(text) && why.contains("256MiB"), "{why}");
        }
    }

    #[test]
    fn members_are_read_and_written() {
        let text = "1=127.0.0.1:7702/127.0.0.1:7701,2=[::1]:7702/host.example:7701";
        let members = parse_members(text).unwrap();
        assert_eq!(members[&NodeId(2)].peer, "[::1]:7702");
        assert_eq!(format_members(&members), text);
    }

    #[test]
    fn wrong_members_are_named() {
        for (text, part) in [
            ("", "empty"),
            ("1", "`1` is not a valid member"),
            ("1=a:1", "`1=a:1` is not a valid member"),
            ("0=a:1/a:2", "member id `0`"),
            ("x=a:1/a:2", "member id `x`"),
            ("1=a/a:2", "member 1, peer address: `a`"),
            ("1=a:1/a:0", "member 1, client address: `a:0`"),
            ("1=a:1/a:1", "a:1 is named for member 1 and for member 1"),
            ("1=a:1/a:2,1=b:1/b:2", "member 1 is named twice"),
            ("1=a:1/a:2,2=b:1/a:2", "a:2 is named for member 1 and for member 2"),
            ("1=::1:7/a:2", "`::1:7`"),
        ] {
            let why = parse_members(text).unwrap_err();
            assert!(why.contains(part), "{text}: {why}");
        }
    }

    #[test]
    fn endpoints_may_have_a_scheme_but_need_a_port() {
        assert_eq!(parse_endpoints("http://a:1, b:2"), Ok(vec!["a:1".to_owned(), "b:2".to_owned()]));
        assert_eq!(parse_endpoints("http://a:1/"), Ok(vec!["a:1".to_owned()]));
        assert_eq!(parse_endpoints("https://a:1").unwrap(), ["https://a:1"]);
        assert!(parse_endpoints("a").unwrap_err().contains("host:port"));
        assert!(parse_endpoints(" , ").unwrap_err().contains("empty"));
    }
}
