//! Amounts of resources, and the settings of an executor that only applied jobs need.

use super::{
    layer::Layer,
    values::{parse_decimal, parse_number, parse_pair, parse_size},
};
use crate::failure::Failure;
use quorate_core::{
    limits::AMOUNT,
    offer::{CPU, MEMORY, SLOTS, shown},
};
use quorate_net::agent::{CgroupChoice, HostConfig, ObjectStore};
use quorate_proto::v1 as pb;

/// Parses an amount of the resource `name`. Accepts Kubernetes' notation too: `500m` of a processor, `512Mi` of memory.
pub(crate) fn parse_amount(name: &str, text: &str) -> Result<pb::Amount, String> {
    let name = name.trim().to_ascii_lowercase();
    let text = text.trim();

    let amount = match name.as_str() {
        _ if text == "0" => 0,
        CPU => {
            // Programs that write JSON may give the number an exponent. A float rounds, so the exact parser comes first.
            let as_float = || parse_decimal(&text.parse::<f64>().ok()?.to_string(), 1_000);
            let thousandths = text
                .strip_suffix('m')
                .map_or_else(|| parse_decimal(text, 1_000).or_else(as_float), |it| parse_decimal(it, 1));
            thousandths.ok_or_else(|| format!("`{text}` is not a number of CPUs: write 2, 0.5 or 500m"))?
        }
        MEMORY if text.ends_with(['i', 'I']) => parse_size(&format!("{text}B"))?,
        // Such a number is probably megabytes, as in Nomad: no task can start in so few bytes.
        MEMORY if text.parse::<u64>().is_ok_and(|bytes| bytes < 1 << 20) => {
            return Err(format!("`{text}` needs a unit, such as {text}MiB"));
        }
        MEMORY => parse_size(text)?,
        _ => parse_number(text, 0, AMOUNT)?,
    };
    Ok(pb::Amount { name, amount })
}

/// Parses a list such as `cpu=4,memory=8GiB,gpu=1`.
pub(crate) fn parse_amounts(text: &str) -> Result<Vec<pb::Amount>, String> {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    parts.map(|part| parse_pair(part).and_then(|(name, amount)| parse_amount(&name, &amount))).collect()
}

pub(crate) fn format_amounts(amounts: &[pb::Amount]) -> String {
    amounts
        .iter()
        .map(|it| format!("{}={}", it.name, shown(&it.name, it.amount)))
        .collect::<Vec<_>>()
        .join(",")
}

/// Reads the settings for resources, control groups, secrets, containers and the object store.
pub(super) fn resolve(layer: &Layer) -> Result<HostConfig, Failure> {
    let mut host = HostConfig::default();
    host.resources = layer.read("resources", Vec::new(), |text| {
        let all = parse_amounts(text)?;
        if all.iter().any(|it| it.name == SLOTS) {
            Err("slots are not a resource: use the `slots` setting".to_owned())
        } else {
            Ok(all)
        }
    })?;

    host.cgroup =
        layer.read("cgroup", CgroupChoice::Auto, |text| match text.to_ascii_lowercase().as_str() {
            "auto" => Ok(CgroupChoice::Auto),
            "off" => Ok(CgroupChoice::Off),
            _ if text.starts_with('/') => Ok(CgroupChoice::At(text.into())),
            _ => Err(format!(
                "`{text}` is wrong: it must be auto, off, or a path such as /sys/fs/cgroup/quorate"
            )),
        })?;

    host.secrets = layer.read("secrets_dir", None, |text| {
        std::fs::read_dir(text)
            .map(|_| Some(text.into()))
            .map_err(|error| format!("{text} cannot be read: {error}"))
    })?;

    host.users = super::task_users::resolve(layer)?;

    host.containers = layer.read("containers", None, |text| {
        let engine = (!text.eq_ignore_ascii_case("off")).then(|| text.parse());
        engine.transpose().map_err(|why| format!("{why}, or off"))
    })?;

    let region = layer.read("s3.region", "us-east-1".to_owned(), |text| Ok(text.to_owned()))?;
    host.object_store = layer.read("s3.url", None, |url| ObjectStore::new(url, &region).map(Some))?;
    Ok(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thousandths(text: &str) -> Result<u64, String> {
        parse_amount(CPU, text).map(|it| it.amount)
    }

    #[test]
    fn a_number_of_cpus_of_any_magnitude_is_read_exactly() {
        for amount in (0..u64::BITS).flat_map(|bits| [(1 << bits) - 1, 1 << bits, (1 << bits) + 1]) {
            for text in [shown(CPU, amount), format!("{amount}m")] {
                assert_eq!(thousandths(&text), Ok(amount), "{text}");
            }
        }
    }

    #[test]
    fn a_number_of_cpus_may_be_written_as_a_float() {
        for (text, amount) in
            [("5e-1", 500), ("1.5E+1", 15_000), (".5", 500), ("+2", 2_000), ("0.10000000000000001", 100)]
        {
            assert_eq!(thousandths(text), Ok(amount), "{text}");
        }
        for text in ["", "0.0001", "1e-4", "0.5m", "-1", "inf", "NaN", "1e30"] {
            assert!(thousandths(text).is_err_and(|why| why.contains("500m")), "{text}");
        }
    }
}
