//! The real TLS: between the masters, and at a further client port of each. An operator renews, revokes and replaces the files
//! while the faults go on, and users come with good and bad certificates.
//!
//! * This file: what the files of each master say, and how much of that the master must have noticed.
//! * [`issuing`]: the certificates. [`operator`]: changes of the files. [`visits`]: the calls of users, and the rules for them.

mod issuing;
mod operator;
pub(super) mod visits;

use super::{MILLISECOND, SimulatedClient, Simulation, World};
use crate::plan::{Action, ActionKind, TlsStep};
use issuing::{Authority, Certificate, YEAR, wall_seconds};
use quorate_client::{limits::TLS_RELOAD, simulated::write_file};
use quorate_core::random::Rng;
use quorate_net::{
    rt::random,
    server::Security,
    tls::{ClientAuth, Tls, TlsError, TlsFiles},
};
use std::{collections::BTreeSet, path::PathBuf};

/// The DNS name that makes a certificate that of a master.
const MASTER_HOST: &str = "master.quorate";
/// The last authority to which an operator changes.
const LAST_AUTHORITY: Authority = Authority(2);
/// An authority that nobody trusts.
const STRANGER: Authority = Authority(9);
/// A running master uses files that have not changed for this long, in nanoseconds: two reads must agree.
const NOTICED_WITHIN: u64 = 2 * TLS_RELOAD.as_nanos() as u64 + 100 * MILLISECOND;
/// The time after which a master is started again that has refused its files, in milliseconds.
const RESTART_MS: u64 = 100;

/// One of the files of a machine.
#[derive(Clone, Copy, Debug)]
enum File {
    Authorities,
    Certificate,
    Key,
    Revoked,
}

impl File {
    fn path(self, machine: &str) -> PathBuf {
        format!("{machine}/{self:?}.pem").into()
    }

    fn write(self, machine: &str, text: &str) {
        write_file(&self.path(machine), text.as_bytes());
    }
}

fn master_name(place: usize) -> String {
    format!("m{}", place + 1)
}

/// Whom a master lets in.
#[derive(Clone, Debug, Default)]
struct Trust {
    oldest: Authority,
    newest: Authority,
    revoked: BTreeSet<Certificate>,
}

impl Trust {
    fn authorities_pem(&self) -> String {
        self.oldest.up_to(self.newest).map(Authority::pem).collect()
    }

    fn revoked_pem(&self) -> String {
        Authority::default().up_to(self.newest).map(|authority| authority.list_pem(&self.revoked)).collect()
    }
}

/// The files of one master.
struct MasterFiles {
    /// What its complete files say.
    written: Trust,
    /// Its own certificate. `None`: that and its key are not fit for a master at present.
    own: Option<Certificate>,
    /// When a file was last written, or the master was last resumed, in true nanoseconds.
    changed_at: u64,
    /// The master uses this, or something newer.
    noticed: Trust,
    /// The master shows a certificate of this authority, or of a newer one.
    shows: Authority,
    /// When it had noticed the last removal of an authority, in true nanoseconds.
    removed_at: u64,
}

/// All certificates of a run.
pub(super) struct Certificates {
    /// What the operator has decided. It reaches the files later.
    decided: Trust,
    /// The authority that issues new certificates.
    issuer: Authority,
    /// The last serial number.
    serial: u64,
    of_users: Vec<Certificate>,
    masters: Vec<MasterFiles>,
}

impl Certificates {
    /// Writes the first files of all masters. `None`: a plan with these actions has no TLS.
    pub(super) fn of(actions: &[Action], masters: usize) -> Option<Self> {
        if !actions.iter().any(|action| matches!(action.kind, ActionKind::Tls { .. })) {
            return None;
        }

        let first = Authority::default();
        let mut all = Self {
            decided: Trust::default(),
            issuer: first,
            serial: 0,
            of_users: Vec::new(),
            masters: Vec::new(),
        };
        for name in (0..masters).map(master_name) {
            let own = all.issue("master", Some(MASTER_HOST), YEAR);
            File::Authorities.write(&name, &all.decided.authorities_pem());
            File::Revoked.write(&name, &all.decided.revoked_pem());
            File::Certificate.write(&name, &own.pem());
            File::Key.write(&name, &own.key_pem());

            all.masters.push(MasterFiles {
                written: Trust::default(),
                own: Some(own),
                changed_at: 0,
                noticed: Trust::default(),
                shows: first,
                removed_at: 0,
            });
        }
        Some(all)
    }

    /// A new certificate that is valid for so many more seconds.
    fn issue(&mut self, common_name: &'static str, host: Option<&'static str>, seconds: u64) -> Certificate {
        self.serial += 1;
        Certificate {
            serial: self.serial,
            authority: self.issuer,
            common_name,
            host,
            ends: wall_seconds() + seconds,
        }
    }
}

impl World {
    fn certificates(&mut self) -> &mut Certificates {
        self.certificates.as_mut().expect("a plan with a step of TLS has certificates")
    }

    /// The files of a master, with all that it must have noticed by now.
    fn master_files(&mut self, place: usize) -> &mut MasterFiles {
        let now = self.time();
        let is_paused = self.masters[place].pauses > 0;
        let files = &mut self.certificates().masters[place];
        if is_paused || now < files.changed_at + NOTICED_WITHIN {
            return files;
        }

        // Revocations count even while the other files are refused.
        files.noticed.revoked.clone_from(&files.written.revoked);
        if let Some(own) = files.own {
            if files.noticed.oldest < files.written.oldest {
                files.removed_at = now;
            }
            files.noticed.clone_from(&files.written);
            files.shows = own.authority;
        }
        files
    }

    /// A paused master goes on. It has read no file meanwhile.
    pub(super) fn tls_resumes(&mut self, place: usize) {
        let now = self.time();
        if let Some(certificates) = &mut self.certificates {
            certificates.masters[place].changed_at = now;
        }
    }
}

/// Loads the files of a master, as `quorate server` does.
fn load(place: usize) -> Result<Security, TlsError> {
    let path = |file: File| Some(file.path(&master_name(place)));
    let tls = Tls::load(TlsFiles {
        ca: path(File::Authorities),
        cert: path(File::Certificate),
        key: path(File::Key),
        crl: path(File::Revoked),
    })?;
    tls.check_own(MASTER_HOST)?;
    tls.check_own_as_server(MASTER_HOST)?;

    let of_clients =
        if random().is_multiple_of(2) { ClientAuth::Certificate } else { ClientAuth::CertificateOrPassword };
    let mut security = Security::default();
    security.clients = Some(tls.acceptor(of_clients)?);
    security.peers = Some(tls.acceptor(ClientAuth::Host(vec![MASTER_HOST.to_owned()]))?);
    security.to_peers = Some(tls.connector(Some(MASTER_HOST.to_owned()))?);
    Ok(security)
}

impl Simulation {
    /// The TLS of a master that starts. While it refuses its files, it is started again and again.
    pub(super) async fn security(&self, place: usize) -> Security {
        if self.world().certificates.is_none() {
            return Security::default();
        }

        loop {
            match load(place) {
                Ok(security) => return security,
                Err(error) => self.world().tell_master(place, "refuses", || error.to_string()),
            }
            self.wait_ms(RESTART_MS).await;
        }
    }
}

impl SimulatedClient {
    pub(super) async fn use_tls(&mut self, step: TlsStep, draws: &mut Rng) {
        match step {
            TlsStep::Call => self.visit(draws).await,
            TlsStep::Renew => self.simulation.renew_masters(draws).await,
            TlsStep::Misissue => self.simulation.misissue(draws).await,
            TlsStep::Revoke => self.simulation.revoke_users(draws).await,
            TlsStep::ChangeAuthority => self.simulation.change_authority(draws).await,
        }
    }
}
