//! What a step needs of the machine. Nothing is installed unless the user has asked for it.

use crate::shell::{Outcome, Run as _, words};
use std::{fs, os::unix::fs::MetadataExt as _, process::Stdio};

#[derive(Debug)]
pub(crate) enum Need {
    Root,
    /// To make a network of its own: as root, or in a user namespace.
    Namespaces,
    /// A shell command that succeeds if these Debian packages are installed.
    Package {
        probe: &'static str,
        packages: &'static str,
    },
    /// The same for what apt-get does not bring, with advice.
    Other {
        probe: &'static str,
        advice: &'static str,
    },
}

const fn package(probe: &'static str, packages: &'static str) -> Need {
    Need::Package { probe, packages }
}

pub(crate) const APT: Need = Need::Other { probe: "command -v apt-get", advice: "it needs Debian or Ubuntu" };
pub(crate) const CHROMEDRIVER: Need = package("command -v chromedriver", "chromium-driver");
pub(crate) const CHROMIUM: Need = package("command -v chromium", "chromium");
pub(crate) const CLIPPY: Need =
    Need::Other { probe: "cargo clippy --version", advice: "run `rustup component add clippy`" };
pub(crate) const DPKG: Need = package("command -v dpkg-shlibdeps && command -v man", "dpkg-dev man-db");
pub(crate) const ENGINES: Need = package(
    "command -v podman && command -v dockerd && dpkg --status netavark runc iptables busybox-static",
    "podman netavark docker.io runc iptables busybox-static",
);
pub(crate) const EXT4: Need = package("command -v mkfs.ext4", "e2fsprogs");
pub(crate) const IP: Need = package("command -v ip", "iproute2");
pub(crate) const MICROMAMBA: Need = Need::Other {
    probe: "command -v micromamba",
    advice: "it needs `micromamba`, for programs of conda-forge",
};
pub(crate) const NPM: Need =
    Need::Other { probe: "command -v npm", advice: "it needs Node.js 26 or newer, with npm" };
pub(crate) const OPENSSL: Need = package("command -v openssl", "openssl");
pub(crate) const PROTOC: Need = package(
    "command -v protoc && test -e /usr/include/google/protobuf/descriptor.proto",
    "protobuf-compiler libprotobuf-dev",
);
pub(crate) const PYTHON: Need = package("python3 -c 'import ensurepip, tomllib'", "python3 python3-venv");
pub(crate) const QEMU: Need =
    package("command -v qemu-system-x86_64 && command -v cpio", "qemu-system-x86 cpio");
pub(crate) const RUSTFMT: Need =
    Need::Other { probe: "cargo fmt --version", advice: "run `rustup component add rustfmt`" };
pub(crate) const SYSTEMD: Need =
    package("command -v systemd-analyze && command -v systemd-sysusers", "systemd");
pub(crate) const FAKETIME: Need = package("command -v faketime", "faketime");
pub(crate) const STRACE: Need = package("command -v strace", "strace");
pub(crate) const XZ: Need = package("command -v xz", "xz-utils");

impl Need {
    /// Fails with what the user has to do, unless the machine has it, or `installs` can bring it.
    pub(crate) fn provide(&self, installs: bool) -> Outcome {
        match *self {
            Self::Root if is_root() => Ok(()),
            Self::Root => Err("it needs root".to_owned()),

            Self::Namespaces if succeeds(&format!("unshare {} true", namespace_flags())) => Ok(()),
            Self::Namespaces => Err("it needs root, or a kernel that lets users make namespaces".to_owned()),

            Self::Package { probe, .. } | Self::Other { probe, .. } if succeeds(probe) => Ok(()),
            Self::Other { advice, .. } => Err(advice.to_owned()),
            Self::Package { probe, packages } if installs => {
                words("apt-get", "update --quiet").run()?;
                words("apt-get", "install --yes --quiet --no-install-recommends")
                    .args(packages.split(' '))
                    .env("DEBIAN_FRONTEND", "noninteractive")
                    .run()?;
                if succeeds(probe) { Ok(()) } else { Err(format!("`{probe}` fails, even with {packages}")) }
            }
            Self::Package { packages, .. } => {
                Err(format!("run `apt-get install {packages}`, or pass --install"))
            }
        }
    }
}

/// The flags of `unshare` for a network, mounts and processes of one's own. Those end with the first process.
pub(crate) fn namespace_flags() -> String {
    let user = if is_root() { "" } else { "--user --map-root-user " };
    format!("{user}--net --pid --fork --kill-child --mount-proc")
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}

fn succeeds(script: &str) -> bool {
    let status = words("sh", "-c").arg(script).stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}
