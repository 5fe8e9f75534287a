//! The stages of tests and their tiers. They start in this order, as far as what they wait for allows.

use crate::{
    api,
    builds::{HISTORY, NEXT, PLANTED, RELEASE, RELEASED, SHIPPED, SIMULATOR, TESTS, TRACES},
    checks, coverage,
    needs::{
        self, APT, CHROMEDRIVER, CHROMIUM, CLIPPY, DPKG, ENGINES, EXT4, FAKETIME, IP, Need, OPENSSL, QEMU,
        RUSTFMT, STRACE, SYSTEMD, XZ,
    },
    replay, share,
    step::{
        Action::{Call, Filtered, Pytest},
        Load::{Builds, Crowds, Simulates, Waits},
        Step,
    },
    suites,
    tools::{
        ACTIONLINT, BUF, CARGO_DEB, ETCD, ETCD_CLIENT, GO, HTTP_CLIENTS, KUBERNETES, LLVM_TOOLS, MARIADB,
        MINIO, MYSQL, MYSQL_8, NODE, NOMAD, PROMETHEUS, PYTHON, SEMVER_CHECKS, SUPPLY_CHAIN, TRAEFIK,
        VALGRIND,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    /// Needs only Rust and gcc.
    Quick,
    /// Every change passes it.
    Ci,
    /// Each night, and for the changes that CONTRIBUTING.md names.
    Long,
}

#[derive(Debug)]
pub(crate) struct Stage {
    /// `None`: it runs only if it is named.
    pub(crate) tier: Option<Tier>,
    pub(crate) about: &'static str,
    pub(crate) step: Step,
}

impl Stage {
    /// Whether this word on the command line asks for the stage.
    pub(crate) fn answers_to(&self, word: &str) -> bool {
        let by_tier = matches!(
            (word, self.tier),
            ("quick" | "ci", Some(Tier::Quick)) | ("ci", Some(Tier::Ci)) | ("long", Some(Tier::Long))
        );
        by_tier || word == self.step.name
    }
}

const QUICK: Option<Tier> = Some(Tier::Quick);
const CI: Option<Tier> = Some(Tier::Ci);
const LONG: Option<Tier> = Some(Tier::Long);

/// What pytest needs for its network.
const ALONE: &[Need] = &[Need::Namespaces, IP];
/// What the end-to-end tests need to cut networks and to mount disks.
const SYSTEM: &[Need] = &[Need::Root, IP, EXT4, SYSTEMD];

#[rustfmt::skip]
pub(crate) static STAGES: [Stage; 49] = [
    Stage { tier: QUICK, about: "`cargo test --workspace`: unit, property, scenario and layout tests, seeds, processes on loopback",
        step: Step { name: "unit", load: Crowds, needs: &[], after: &[&TESTS], action: Filtered(suites::unit) } },

    Stage { tier: CI, about: "cut networks, power losses, full disks, upgrades",
        step: Step { name: "system", load: Crowds, needs: SYSTEM, after: &[&TESTS, &SHIPPED, &NEXT], action: Filtered(suites::system) } },
    Stage { tier: CI, about: "rustfmt and ruff format",
        step: Step { name: "format", load: Waits, needs: &[RUSTFMT], after: &[&PYTHON], action: Call(checks::format) } },
    Stage { tier: CI, about: "clippy, ruff, eslint and actionlint; the types of the examples and of the dashboard",
        step: Step { name: "lint", load: Builds, needs: &[CLIPPY], after: &[&PYTHON, &NODE, &ACTIONLINT], action: Call(checks::lint) } },
    Stage { tier: CI, about: "the fuzz targets of parsers and files: their corpus, and mutations of it",
        step: Step { name: "fuzz", load: Builds, needs: &[], after: &[&TESTS], action: Filtered(checks::fuzz) } },
    Stage { tier: CI, about: "seeds of the real driver, storage and services on madsim",
        step: Step { name: "sim-stack", load: Simulates, needs: &[], after: &[&SIMULATOR], action: Call(checks::sim_stack) } },
    Stage { tier: CI, about: "prints the files of net that the simulated build leaves out, and their share",
        step: Step { name: "share", load: Simulates, needs: &[], after: &[&SIMULATOR], action: Call(share::print) } },
    Stage { tier: CI, about: "seeds of the core: rules, saved plans, determinism, tapes, latencies",
        step: Step { name: "sim", load: Simulates, needs: &[], after: &[&SIMULATOR], action: Call(checks::sim) } },
    Stage { tier: CI, about: "the fuzz targets of the core: their corpus, mutations of it, and 50,000 random inputs",
        step: Step { name: "fuzz-core", load: Simulates, needs: &[], after: &[&SIMULATOR], action: Filtered(checks::fuzz_core) } },
    Stage { tier: CI, about: "clippy on the build for madsim",
        step: Step { name: "lint-sim", load: Simulates, needs: &[CLIPPY], after: &[], action: Call(checks::lint_simulated) } },
    Stage { tier: CI, about: "a data migration with real workers and files; the routes of DM",
        step: Step { name: "sources", load: Waits, needs: ALONE, after: &[&TESTS, &SHIPPED, &PYTHON], action: Pytest("sources") } },
    Stage { tier: CI, about: "seeds of a migration between real servers of MariaDB",
        step: Step { name: "databases", load: Waits, needs: ALONE, after: &[&SHIPPED, &PYTHON, &MARIADB], action: Pytest("sources") } },
    Stage { tier: CI, about: "certificates, logins, the right to each route, limits and floods",
        step: Step { name: "security", load: Waits, needs: &[Need::Namespaces, IP, OPENSSL], after: &[&TESTS, &SHIPPED, &PYTHON, &ETCD], action: Pytest("security") } },
    Stage { tier: CI, about: "etcd's real clients, beside a real etcd",
        step: Step { name: "etcd", load: Waits, needs: &[Need::Namespaces, IP, OPENSSL], after: &[&SHIPPED, &PYTHON, &ETCD], action: Pytest("etcd") } },
    Stage { tier: CI, about: "leaders on Quorate and on etcd, in Rust and Python; external mode",
        step: Step { name: "election", load: Waits, needs: ALONE, after: &[&TESTS, &SHIPPED, &PYTHON, &ETCD], action: Pytest("election") } },
    Stage { tier: CI, about: "/v1 against its description; alert rules in promtool; the Python client",
        step: Step { name: "http", load: Waits, needs: ALONE, after: &[&TESTS, &SHIPPED, &PYTHON, &PROMETHEUS, &HTTP_CLIENTS], action: Pytest("http") } },
    Stage { tier: CI, about: "job files, the quick start of the README, job types with a real object store",
        step: Step { name: "jobs", load: Waits, needs: ALONE, after: &[&TESTS, &SHIPPED, &PYTHON, &MINIO, &HTTP_CLIENTS], action: Pytest("jobs") } },
    Stage { tier: CI, about: "tasks run as other users, and reach neither their executor's key nor each other",
        step: Step { name: "task-users", load: Waits, needs: &[Need::Root, IP], after: &[&SHIPPED, &PYTHON], action: Pytest("jobs") } },
    Stage { tier: CI, about: "what released programs have stored opens whole",
        step: Step { name: "released", load: Waits, needs: &[Need::Namespaces, IP, XZ], after: &[&TESTS, &SHIPPED, &PYTHON], action: Pytest("released") } },
    Stage { tier: CI, about: "licences, banned crates, the bill of materials",
        step: Step { name: "dependencies", load: Waits, needs: ALONE, after: &[&SHIPPED, &PYTHON, &SUPPLY_CHAIN], action: Filtered(suites::dependencies) } },

    Stage { tier: LONG, about: "all end-to-end tests on the program of a release, and its size",
        step: Step { name: "optimised", load: Crowds, needs: SYSTEM, after: &[&TESTS, &NEXT, &RELEASE], action: Filtered(suites::optimised) } },
    Stage { tier: LONG, about: "seeds find the planted bugs",
        step: Step { name: "bugs", load: Simulates, needs: &[], after: &[&SIMULATOR, &PLANTED], action: Call(checks::gate) } },
    Stage { tier: LONG, about: "tests notice the planted bugs that seeds hardly find",
        step: Step { name: "noticed", load: Crowds, needs: &[], after: &[&TESTS, &SHIPPED, &PLANTED], action: Call(checks::noticed) } },
    Stage { tier: LONG, about: "20,000 seeds of the core, which reach every mark, 300 on madsim, and 5,000 of a migration",
        step: Step { name: "seeds", load: Simulates, needs: &[], after: &[&SIMULATOR], action: Call(checks::long_seeds) } },
    Stage { tier: LONG, about: "the property tests of the core, with 2,000 new cases each",
        step: Step { name: "properties", load: Builds, needs: &[], after: &[], action: Filtered(checks::properties) } },
    Stage { tier: LONG, about: "the slow tests of etcd, election, http, jobs, security and sources: more clients, versions and faults",
        step: Step { name: "extended", load: Waits, needs: &[Need::Namespaces, IP], after: &[&TESTS, &SHIPPED, &PYTHON, &ETCD, &ETCD_CLIENT, &GO, &PROMETHEUS, &TRAEFIK, &HTTP_CLIENTS], action: Filtered(suites::extended) } },
    Stage { tier: LONG, about: "Kubernetes' API server on Quorate, and Quorate as a StatefulSet",
        step: Step { name: "kubernetes", load: Waits, needs: &[Need::Root, IP, OPENSSL], after: &[&SHIPPED, &PYTHON, &KUBERNETES], action: Pytest("etcd") } },
    Stage { tier: LONG, about: "the runbooks, on the cluster of own-certificates.md",
        step: Step { name: "runbooks", load: Waits, needs: &[Need::Namespaces, IP, OPENSSL, FAKETIME, STRACE], after: &[&SHIPPED, &NEXT, &PYTHON], action: Pytest("runbooks") } },
    Stage { tier: LONG, about: "five machines follow install.md, renew their certificates, rotate the CA and restore a backup",
        step: Step { name: "install", load: Waits, needs: &[Need::Root, IP], after: &[&SHIPPED, &PYTHON], action: Pytest("runbooks") } },
    Stage { tier: LONG, about: "etcd's Go client keeps 100,000 leases through a stall and a change of leader",
        step: Step { name: "leases", load: Crowds, needs: ALONE, after: &[&RELEASE, &PYTHON, &GO], action: Pytest("etcd") } },
    Stage { tier: LONG, about: "migrations between real servers of MariaDB and MySQL",
        step: Step { name: "mariadb", load: Waits, needs: ALONE, after: &[&SHIPPED, &PYTHON, &MARIADB, &MYSQL, &MYSQL_8], action: Pytest("sources") } },
    Stage { tier: LONG, about: "the dashboard in a real browser",
        step: Step { name: "dashboard", load: Waits, needs: &[Need::Namespaces, IP, CHROMIUM], after: &[&SHIPPED, &PYTHON], action: Pytest("dashboard") } },
    Stage { tier: LONG, about: "the simulator's timelines in a real browser",
        step: Step { name: "timeline", load: Waits, needs: &[Need::Namespaces, IP, CHROMIUM, CHROMEDRIVER], after: &[&PLANTED, &PYTHON], action: Filtered(suites::timeline) } },
    Stage { tier: LONG, about: "a call becomes a span at a collector of OpenTelemetry",
        step: Step { name: "traces", load: Waits, needs: ALONE, after: &[&SHIPPED, &TRACES, &PYTHON], action: Pytest("security") } },
    Stage { tier: LONG, about: "the Debian package is installed, and runs as its units say",
        step: Step { name: "package", load: Waits, needs: &[Need::Root, IP, DPKG, SYSTEMD, XZ], after: &[&RELEASE, &PYTHON, &CARGO_DEB], action: Filtered(suites::package) } },
    Stage { tier: LONG, about: "the limits of tasks, in an emulated machine",
        step: Step { name: "cgroups", load: Waits, needs: &[APT, QEMU], after: &[&RELEASE], action: Call(suites::cgroups) } },
    Stage { tier: LONG, about: "tasks with an image, under podman and docker",
        step: Step { name: "containers", load: Crowds, needs: &[Need::Root, IP, ENGINES], after: &[&SHIPPED, &PYTHON], action: Pytest("jobs") } },
    Stage { tier: LONG, about: "the .proto files and the flags of the last release still hold; both programs work together",
        step: Step { name: "interfaces", load: Waits, needs: ALONE, after: &[&SHIPPED, &RELEASED, &PYTHON, &BUF], action: Pytest("released") } },
    Stage { tier: LONG, about: "Rust programs that were written against a release still compile",
        step: Step { name: "api", load: Builds, needs: &[needs::PYTHON, HISTORY], after: &[&SEMVER_CHECKS], action: Call(api::check) } },
    Stage { tier: LONG, about: "the core applies the logs of 2,000 fresh seeds of the last release as that did",
        step: Step { name: "replay", load: Simulates, needs: &[HISTORY], after: &[&SIMULATOR], action: Call(replay::fresh_logs) } },
    Stage { tier: LONG, about: "counts instructions, allocations, copies and system calls of requests, and holds them to their ceilings",
        step: Step { name: "counts", load: Crowds, needs: ALONE, after: &[&RELEASE, &PYTHON, &VALGRIND], action: Filtered(suites::counts) } },

    Stage { tier: None, about: "the quick loop for a change of the core: its unit tests and twelve seeds, built incrementally",
        step: Step { name: "core", load: Builds, needs: &[], after: &[], action: Filtered(checks::core) } },
    Stage { tier: None, about: "all end-to-end tests, those of `unit` and of `system`",
        step: Step { name: "e2e", load: Crowds, needs: SYSTEM, after: &[&TESTS, &SHIPPED, &NEXT], action: Filtered(suites::e2e) } },
    Stage { tier: None, about: "measures this machine, which should be idle, and writes the figures of docs/reference/performance.md",
        step: Step { name: "performance", load: Crowds, needs: ALONE, after: &[&RELEASE, &SIMULATOR, &PYTHON, &ETCD], action: Filtered(suites::performance) } },
    Stage { tier: None, about: "measures Quorate in turns with etcd and Nomad, and a store that is larger than memory",
        step: Step { name: "compare", load: Crowds, needs: &[Need::Namespaces, IP, STRACE], after: &[&RELEASE, &PYTHON, &ETCD, &NOMAD], action: Filtered(suites::compare) } },
    Stage { tier: None, about: "measures a migration in turns with MariaDB's dump and replica",
        step: Step { name: "migration", load: Crowds, needs: ALONE, after: &[&RELEASE, &PYTHON, &MARIADB], action: Filtered(suites::migration) } },
    Stage { tier: None, about: "prints which share of the core's lines seeds run, and which the fuzz corpus",
        step: Step { name: "coverage", load: Builds, needs: &[], after: &[], action: Call(coverage::print) } },
    Stage { tier: None, about: "fetches what `coverage` needs where rustup has no llvm-tools",
        step: Step { name: "llvm-tools", load: Waits, needs: &[], after: &[&LLVM_TOOLS], action: Call(coverage::check_tools) } },
    Stage { tier: None, about: "RustSec's advisories about the dependencies; it needs the internet",
        step: Step { name: "advisories", load: Waits, needs: &[], after: &[&SUPPLY_CHAIN], action: Call(checks::advisories) } },
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::{files_in, root};
    use std::fs;

    #[test]
    fn each_test_in_python_belongs_to_a_stage() {
        for folder in files_in(&root().join("tests/python"), |name| !name.contains('.')).unwrap() {
            let own = folder.file_name().unwrap().to_str().unwrap();

            for file in files_in(&folder, |name| name.starts_with("test_")).unwrap() {
                let text = fs::read_to_string(&file).unwrap();
                let marked = text.split("mark.stage(\"").skip(1).filter_map(|rest| rest.split('"').next());

                for name in marked.chain([own]) {
                    let runs_it = |step: &Step| match step.action {
                        Pytest(place) => place == own,
                        _ if name == "extended" => suites::EXTENDED_FOLDERS.contains(&own),
                        _ => name == own,
                    };
                    let found = STAGES.iter().any(|stage| stage.step.name == name && runs_it(&stage.step));
                    assert!(found, "{}: no stage {name} runs this folder", file.display());
                }
            }
        }
    }

    #[test]
    fn the_jobs_of_the_workflow_run_each_stage_of_the_tier_ci_once() {
        let workflow = fs::read_to_string(root().join(".github/workflows/tests.yml")).unwrap();
        let jobs = workflow.lines().filter_map(|line| line.trim().strip_prefix("stages: "));
        let mut listed = Vec::from_iter(jobs.flat_map(|line| line.split(' ')));
        let mut expected =
            Vec::from_iter(STAGES.iter().filter(|stage| stage.answers_to("ci")).map(|stage| stage.step.name));
        listed.sort_unstable();
        expected.sort_unstable();

        assert_eq!(listed, expected);
    }

    #[test]
    fn contributors_are_told_when_each_long_stage_is_due_and_a_workflow_runs_it() {
        let page = fs::read_to_string(root().join("CONTRIBUTING.md")).unwrap();
        let workflow = fs::read_to_string(root().join(".github/workflows/long.yml")).unwrap();
        let listed = workflow.lines().filter_map(|line| line.trim().strip_prefix("- "));
        let words: Vec<&str> = listed.flat_map(|line| line.split(' ')).collect();

        for name in STAGES.iter().filter(|stage| stage.tier == LONG).map(|stage| stage.step.name) {
            assert!(page.contains(&format!("`{name}`")), "CONTRIBUTING.md does not name {name}");
            assert!(words.contains(&name), "long.yml does not run {name}");
        }
    }
}
