//! Programs of others that the tests run. Each is put into a folder of `target/tools`, and nowhere else.

use crate::{
    needs::{self, Need},
    shell::{Outcome, Run as _, at, cargo, command, empty_directory, files_in, root, target, words},
    step::{Action, Load, Step},
};
use std::{
    env, fs,
    path::{Path, PathBuf},
};

macro_rules! tool {
    ($step:ident, $name:literal, $needs:expr, $source:expr) => {
        pub(crate) static $step: Step = Step {
            name: concat!("fetch ", $name),
            load: Load::Fetches,
            needs: $needs,
            after: &[],
            action: Action::Fetch(Tool { name: $name, source: $source }),
        };
    };
}

const DEBIAN: &[Need] = &[needs::APT];
const CONDA: &[Need] = &[needs::MICROMAMBA];

tool!(PYTHON, "python", &[needs::PYTHON], Source::Python);
tool!(NODE, "node", &[needs::NPM], Source::Node);

tool!(ETCD, "etcd", DEBIAN, Source::Debian("etcd-client etcd-server"));
tool!(PROMETHEUS, "prometheus", DEBIAN, Source::Debian("prometheus promtool?"));
tool!(GO, "go", DEBIAN, Source::Debian(GO_PACKAGES));
tool!(MARIADB, "mariadb", DEBIAN, Source::Debian(MARIADB_PACKAGES));

tool!(ACTIONLINT, "actionlint", CONDA, Source::Conda("actionlint=1.7"));
tool!(BUF, "buf", CONDA, Source::Conda("buf=1.66"));
tool!(HTTP_CLIENTS, "http-clients", CONDA, Source::Conda("grpcurl=1.9.3 jq=1.8 curl=8"));
tool!(KUBERNETES, "kubernetes", CONDA, Source::Conda("kubernetes-server=1.34 kubernetes-client=1.34"));
tool!(LLVM_TOOLS, "llvm-tools", CONDA, Source::Conda("llvm-tools=22"));
tool!(MINIO, "minio", CONDA, Source::Conda("minio-server=2025.01"));
tool!(MYSQL, "mysql", CONDA, Source::Conda("mysql-server=9.6 mysql-client=9.6"));
tool!(MYSQL_8, "mysql-8", CONDA, Source::Conda("mysql-server=8.4 mysql-client=8.4"));
tool!(NOMAD, "nomad", CONDA, Source::Conda("nomad=1.11"));
tool!(TRAEFIK, "traefik", CONDA, Source::Conda("traefik=3"));
tool!(VALGRIND, "valgrind", CONDA, Source::Conda("valgrind=3.27"));
tool!(SUPPLY_CHAIN, "supply-chain", CONDA, Source::Conda("cargo-deny=0.19.0 syft=1.44.0"));

tool!(CARGO_DEB, "cargo-deb", &[], Source::Crate("cargo-deb@3.8.0"));
tool!(SEMVER_CHECKS, "cargo-semver-checks", &[], Source::Crate("cargo-semver-checks@0.51.0"));
tool!(ETCD_CLIENT, "etcd-client", &[needs::PROTOC], Source::TestsOfEtcdClient("0.21.1"));

/// The compiler with its library, and only what etcd's client imports.
const GO_PACKAGES: &str = "golang-go>golang- golang-src>golang- golang-goprotobuf-dev>golang-github-golang-protobuf \
    golang-etcd-server-dev golang-google-grpc-dev golang-google-genproto-dev \
    golang-golang-x-net-dev golang-golang-x-sys-dev golang-golang-x-text-dev \
    golang-go.uber-zap-dev golang-go.uber-atomic-dev golang-go.uber-multierr-dev \
    golang-github-gogo-protobuf-dev golang-github-google-uuid-dev golang-github-coreos-go-semver-dev \
    golang-github-coreos-go-systemd-dev golang-github-coreos-pkg-dev";
const MARIADB_PACKAGES: &str = "mariadb-server mariadb-server-core mariadb-client mariadb-client-core liburing2 libnuma1 libncurses6 libedit2";

const PYTHON_LOCK: &str = "tests/python/requirements.lock";
const NODE_LOCK: &str = "tests/javascript/package-lock.json";

#[derive(Debug)]
pub(crate) struct Tool {
    name: &'static str,
    source: Source,
}

#[derive(Debug)]
enum Source {
    /// Packages that are unpacked, because installing them would start their servers. Names differ between Debian's releases:
    /// `a?` is left out where it does not exist, and `a>b` is the dependency of `a` whose name begins with `b`.
    Debian(&'static str),
    /// Packages of conda-forge.
    Conda(&'static str),
    Crate(&'static str),
    /// The tests that come with this version of the crate `etcd-client`.
    TestsOfEtcdClient(&'static str),
    Python,
    Node,
}

/// A path below `target/tools`, which begins with the name of a tool.
pub(crate) fn path(below: &str) -> PathBuf {
    target("tools").join(below)
}

impl Tool {
    /// Fetches the tool, unless it is there as it is described now.
    pub(crate) fn fetch(&self) -> Outcome {
        let place = path(self.name);
        let stamp = place.join("fetched");
        let description = match self.source {
            Source::Python => read(PYTHON_LOCK)?,
            Source::Node => read(NODE_LOCK)?,
            _ => format!("{:?}", self.source),
        };
        if fs::read_to_string(&stamp).is_ok_and(|there| there == description) {
            return Ok(());
        }

        empty_directory(&place)?;
        match self.source {
            Source::Debian(packages) => unpack_debian(packages, &place),
            Source::Conda(packages) => create_conda(packages, &place),
            Source::Crate(name) => install_crate(name, &place),
            Source::TestsOfEtcdClient(version) => build_tests_of_etcd_client(version, &place),
            Source::Python => create_python(&place),
            Source::Node => install_node(&place),
        }?;

        // Written last, so that a fetch that was interrupted begins again.
        fs::write(&stamp, description).map_err(at(&stamp))
    }
}

fn read(file: &str) -> Outcome<String> {
    fs::read_to_string(root().join(file)).map_err(at(Path::new(file)))
}

fn unpack_debian(packages: &str, place: &Path) -> Outcome {
    // Lists of packages of our own: those of the system may be missing or old, and are not ours to renew.
    let lists = path("apt");
    fs::create_dir_all(lists.join("partial")).map_err(at(&lists))?;
    let apt = |program: &str, arguments: &str| {
        let mut apt = words(program, "-o Dir::Cache= -o APT::Sandbox::User=root -o");
        apt.arg(format!("Dir::State::Lists={}", lists.display()))
            // Without this index, each call parses all the lists again.
            .args(["-o", &format!("Dir::Cache::pkgcache={}", path("apt-index").display())])
            .args(arguments.split(' '))
            .current_dir(place);
        apt
    };
    apt("apt-get", "update --quiet --quiet").run()?;

    let mut names = Vec::new();
    for package in packages.split_whitespace() {
        if let Some((parent, start)) = package.split_once('>') {
            let dependencies = apt("apt-cache", "depends --important").arg(parent).read()?;
            let found =
                dependencies.split_whitespace().find(|name| *name != parent && name.starts_with(start));
            names.push(found.ok_or(format!("{parent} depends on no {start}*"))?.to_owned());
        } else if let Some(optional) = package.strip_suffix('?') {
            let found = apt("apt-cache", "pkgnames").arg(optional).read()?;
            names.extend(found.lines().filter(|name| *name == optional).map(str::to_owned));
        } else {
            names.push(package.to_owned());
        }
    }
    apt("apt-get", "download --quiet --quiet").args(names).run()?;

    for file in files_in(place, |name| name.ends_with(".deb"))? {
        words("dpkg-deb", "--extract").arg(&file).arg(place).run()?;
        fs::remove_file(&file).map_err(at(&file))?;
    }
    Ok(())
}

fn create_conda(packages: &str, place: &Path) -> Outcome {
    // It refuses a directory that it has not made.
    fs::remove_dir(place).map_err(at(place))?;

    words("micromamba", "create --yes --quiet --channel conda-forge --prefix")
        .arg(place)
        .args(packages.split(' '))
        .run()
}

/// Not optimised: that would take longer than the program runs.
fn install_crate(name: &str, place: &Path) -> Outcome {
    cargo("install --quiet --locked --debug --no-default-features --root")
        .arg(place)
        .arg(name)
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env_remove("CARGO_TARGET_DIR")
        .run()
}

fn build_tests_of_etcd_client(version: &str, place: &Path) -> Outcome {
    // This downloads the crate into cargo's cache.
    cargo("info --quiet").arg(format!("etcd-client@{version}")).read()?;
    let home = env::var_os("CARGO_HOME")
        .map_or_else(|| env::home_dir().unwrap_or_default().join(".cargo"), PathBuf::from);
    let mut archives = files_in(&home.join("registry/cache"), |_| true)?.into_iter();
    let archive = archives
        .find_map(|cache| Some(cache.join(format!("etcd-client-{version}.crate"))).filter(|it| it.is_file()));

    let sources = place.join("sources");
    empty_directory(&sources)?;
    let archive = archive.ok_or("cargo has not downloaded etcd-client")?;
    words("tar", "--extract --strip-components 1 --file").arg(archive).current_dir(&sources).run()?;

    // Otherwise cargo takes Quorate's workspace for the crate's.
    let manifest = sources.join("Cargo.toml");
    let text = fs::read_to_string(&manifest).map_err(at(&manifest))?;
    fs::write(&manifest, text + "\n[workspace]\n").map_err(at(&manifest))?;

    let messages = cargo("test --quiet --locked --no-run --test client --test namespace --target-dir target")
        .args(["--message-format", "json-render-diagnostics"])
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .current_dir(&sources)
        .read()?;
    let executables = messages.split(r#""executable":""#).skip(1).filter_map(|rest| rest.split('"').next());

    for test in ["client", "namespace"] {
        let is_it =
            |path: &&str| path.rsplit('/').next().is_some_and(|name| name.starts_with(&format!("{test}-")));
        let built = Path::new(executables.clone().find(is_it).ok_or(format!("{test} is not built"))?);
        fs::rename(built, place.join(test)).map_err(at(built))?;
    }
    fs::remove_dir_all(&sources).map_err(at(&sources))
}

fn create_python(place: &Path) -> Outcome {
    words("python3", "-m venv").arg(place).run()?;

    let flags = "install --quiet --disable-pip-version-check --no-compile --no-deps --requirement";
    words(place.join("bin/pip"), flags).arg(PYTHON_LOCK).run()
}

fn install_node(place: &Path) -> Outcome {
    for name in ["package.json", "package-lock.json"] {
        let file = root().join("tests/javascript").join(name);
        fs::copy(&file, place.join(name)).map_err(at(&file))?;
    }

    command("npm").args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(place).run()
}
