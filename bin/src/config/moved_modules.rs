//! Keeps the log filters of earlier releases working. A filter names modules, and those of `quorate_net` have moved since.

const CRATE: &str = "quorate_net::";

/// Each module that logs and has moved: its path in 0.3.0, and its present one.
const MOVED: [(&str, &str); 17] = [
    ("agent", "executor::agent"),
    ("driver", "master::driver"),
    ("driver::lanes", "master::lanes"),
    ("guest", "master::quotas"),
    ("kubernetes", "master::kubernetes"),
    ("metastore", "master::metastore"),
    ("peers", "master::peers"),
    ("rt", "shared::rt"),
    ("server", "master::server"),
    ("server::descriptors", "shared::serving::descriptors"),
    ("server::handshake", "shared::serving::handshake"),
    ("server::http", "shared::serving::http"),
    ("server::incoming", "shared::serving::incoming"),
    ("server::limit", "shared::serving::limit"),
    ("services", "master::services"),
    ("takeover", "master::takeover"),
    ("tape", "master::tape"),
];

/// The filter, with further directives for the present paths of the modules that it names by their former ones.
pub(super) fn with_present_paths(filter: &str) -> String {
    let mut directives = Vec::from_iter(filter.split(',').map(target_and_rest));
    // Two targets may lead to the same path. Then the last directive counts, which must be the more specific one.
    directives.sort_by_key(|(target, _)| target.strip_prefix(CRATE).map(str::len));

    let mut all = Vec::new();
    for (target, rest) in directives {
        all.push(format!("{target}{rest}"));

        // Any other target matches the same modules as before.
        let Some(module) = target.strip_prefix(CRATE).filter(|module| !module.is_empty()) else { continue };

        // A target matches each path that begins with it.
        for (former, present) in MOVED {
            if let Some(below) = module.strip_prefix(former) {
                all.push(format!("{CRATE}{present}{below}{rest}"));
            } else if former.starts_with(module) {
                all.push(format!("{CRATE}{present}{rest}"));
            }
        }
    }

    all.join(",")
}

/// Splits a directive before its span or its level.
fn target_and_rest(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    fn has_debug_lines(filter: &str, module: &str) -> bool {
        let targets: Targets = with_present_paths(filter).parse().unwrap();
        targets.would_enable(&format!("{CRATE}{module}"), &Level::DEBUG)
    }

    #[test]
    fn a_released_filter_selects_the_same_lines() {
        for (filter, selected, other) in [
            ("info,quorate_net::driver=debug", "master::driver::writer", "master::peers"),
            ("info,quorate_net::driver=debug", "master::lanes", "master::quotas"),
            ("info,quorate_net::agent::runtime", "executor::agent::runtime", "executor::agent::logs"),
            ("info,quorate_net::serv=debug", "master::services::peer", "master::driver"),
            ("debug,quorate_net::peers=warn", "master::driver", "master::peers::outbox"),
            ("info,quorate_net::master=debug", "master::peers", "storage"),
            ("debug,info,quorate_net::tape=debug", "master::tape", "storage"),
            (
                "quorate_net::server::http=off,quorate_net::server=debug",
                "shared::serving::limit",
                "shared::serving::http",
            ),
        ] {
            assert!(has_debug_lines(filter, selected), "{filter} leaves out {selected}");
            assert!(!has_debug_lines(filter, other), "{filter} selects {other}");
        }
    }

    #[test]
    fn each_present_path_is_a_module() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../net/src");

        for (_, present) in MOVED {
            let path = sources.join(present.replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{present} has moved again");
        }
    }
}
