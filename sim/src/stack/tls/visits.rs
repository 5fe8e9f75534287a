//! Users who call masters over TLS, and the rules for who is let in.

use super::{
    File, LAST_AUTHORITY, MASTER_HOST, STRANGER,
    issuing::{Authority, Certificate, YEAR, wall_seconds},
};
use crate::{
    oracle::Invariant,
    stack::{
        SimulatedClient, World,
        addresses::{address, tls_address},
    },
};
use quorate_client::{dial::Channel, limits::TLS_GRACE};
use quorate_core::{key_error::KeyError, random::Rng, state::ROOT};
use quorate_net::{
    Credentials,
    client::ask_peer,
    rt::{Duration, timeout},
    tls::{Tls, TlsError, TlsFiles, TlsOptions, Versions},
};
use quorate_proto::{
    etcd::{RangeRequest, kv_client::KvClient},
    v1 as pb,
};
use std::error::Error;
use tonic::Status;

/// How many connections a user keeps.
const VISITS: usize = 8;
/// How long a user waits for a connection, and for an answer.
const PATIENCE: Duration = Duration::from_millis(400);
/// A common name that no user has.
const UNKNOWN_USER: &str = "mallory";

/// A connection to one master, with one certificate.
#[derive(Clone)]
pub(in crate::stack) struct Visit {
    place: usize,
    certificate: Option<Certificate>,
    tls: Tls,
    channel: Channel,
}

/// How a user calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// On a connection that may have been open for long.
    Kept,
    /// On a new connection.
    Anew,
    /// At the port of the masters.
    AsPeer,
    /// Expecting a server with another name.
    Misled,
}

fn credentials(tls: &Tls, host: &str) -> Credentials {
    Some(tls.connector(Some(host.to_owned())).expect("the files have authorities")).into()
}

fn connect(tls: &Tls, host: &str, place: usize) -> Channel {
    credentials(tls, host).channel(&tls_address(place), PATIENCE).expect("the addresses of masters are valid")
}

/// Whether a handshake has failed for a certificate, so that the client library would not try again.
fn is_refused(status: &Status) -> bool {
    std::iter::successors(status.source(), |error| (*error).source()).any(|error| error.is::<TlsError>())
}

impl Visit {
    async fn call(&self, way: Way) -> Result<(), Status> {
        // Only the leader knows for sure that a user does not exist. Other calls are answered also without a majority.
        let serializable = !self.is_of(UNKNOWN_USER);
        let mut keys = KvClient::new(self.channel.clone());
        if way == Way::Misled {
            keys = KvClient::new(connect(&self.tls, "executor.quorate", self.place));
        }

        let read = keys.range(RangeRequest { serializable, ..RangeRequest::of("any") });
        match timeout(PATIENCE, Box::pin(read)).await {
            Some(answer) => answer.map(drop),
            None => Err(Status::deadline_exceeded("the client has given up")),
        }
    }

    async fn call_as_peer(&self, address: &str) -> Result<(), Status> {
        let credentials = credentials(&self.tls, MASTER_HOST);
        let asked = ask_peer(address, &credentials, pb::ListMembersRequest { stale: true });

        match timeout(PATIENCE, Box::pin(asked)).await {
            Some(answer) => answer.map(drop).map_err(Status::unknown),
            None => Err(Status::deadline_exceeded("the client has given up")),
        }
    }

    fn is_of(&self, user: &str) -> bool {
        self.certificate.is_some_and(|it| it.common_name == user)
    }
}

impl World {
    /// Mostly a new certificate of root, often an older one, and sometimes one that is no good, or none.
    fn some_certificate(&mut self, draws: &mut Rng) -> Option<Certificate> {
        let all = self.certificates();
        let new = match draws.range(0, 11) {
            0 => return None,
            1 => return Some(Certificate { authority: STRANGER, ..all.issue(ROOT, None, YEAR) }),
            2..6 if !all.of_users.is_empty() => {
                return Some(all.of_users[draws.any() as usize % all.of_users.len()]);
            }
            6 => all.issue(UNKNOWN_USER, None, YEAR),
            7 | 8 => all.issue(ROOT, None, 1),
            _ => all.issue(ROOT, None, YEAR),
        };

        all.of_users.push(new);
        Some(new)
    }

    /// Why a call that begins now must not be answered.
    fn objection(&mut self, visit: &Visit, way: Way) -> Option<&'static str> {
        let now = self.time();
        let files = self.master_files(visit.place);
        let Some(certificate) = visit.certificate else { return Some("it has no certificate") };

        let is_new = way != Way::Kept;
        let is_grace_over = now > files.removed_at + TLS_GRACE.as_nanos() as u64;
        match way {
            Way::AsPeer => Some("the port is only for masters"),
            Way::Misled => Some("the server is not the one that the user wants"),
            _ if certificate.authority == STRANGER => Some("its authority is a stranger"),
            _ if files.noticed.revoked.contains(&certificate) => Some("it is revoked"),
            _ if certificate.authority < files.noticed.oldest && (is_new || is_grace_over) => {
                Some("its authority was removed")
            }
            _ if is_new && certificate.has_expired() => Some("it has expired"),
            Way::Kept | Way::Anew => None,
        }
    }

    /// Whether a certificate was good all through a call that has just ended. `newest`: what its master trusted before the call.
    fn is_good(&mut self, certificate: Certificate, newest: Authority) -> bool {
        let decided = &self.certificates().decided;
        (decided.oldest..=newest).contains(&certificate.authority)
            && !decided.revoked.contains(&certificate)
            && !certificate.has_expired()
    }
}

impl SimulatedClient {
    /// Makes one call, and checks its outcome.
    pub(super) async fn visit(&mut self, draws: &mut Rng) {
        let Some((visit, way)) = self.some_visit(draws) else { return };
        let place = visit.place;
        let about = format!("{:?} {way:?} at node {}", visit.certificate, place + 1);

        let objection = self.simulation.world().objection(&visit, way);
        let newest = self.simulation.world().master_files(place).noticed.newest;
        let since = self.simulation.world().commits.passwords.answered;

        let outcome = if way == Way::AsPeer {
            let is_moved = self.simulation.world().masters[place].moved;
            visit.call_as_peer(&address(place, is_moved).peer).await
        } else {
            visit.call(way).await
        };

        let mut world = self.simulation.world();
        let world = &mut *world;
        world.event(&self.name, "tls", || format!("{about}: {:?}", outcome.as_ref().map_err(Status::code)));

        if let Some(objection) = objection {
            world.count("a bad certificate was shown");
            world.ledger.check(Invariant::CertificateChecked, outcome.is_err(), || {
                format!("{about} is let in, although {objection}")
            });
        } else if visit.certificate.is_some_and(|it| world.is_good(it, newest)) {
            let is_turned_away = |status: &Status| {
                is_refused(status) || KeyError::of(status.message()) == Some(KeyError::NoUser)
            };
            world.ledger.check(
                Invariant::CertificateTaken,
                !outcome.as_ref().is_err_and(is_turned_away),
                || format!("{about} is good, and gets {outcome:?}"),
            );
        }

        if outcome.is_ok() {
            world.count("a certificate was let in");
            if visit.is_of(UNKNOWN_USER) {
                world.commits.passwords.let_in(&mut world.ledger, since, None, &about);
            }
        }
    }

    /// One of its connections, or a new one. `None`: the chosen certificate cannot be loaded.
    fn some_visit(&mut self, draws: &mut Rng) -> Option<(Visit, Way)> {
        let slot = draws.range(0, VISITS as u64 - 1) as usize;
        let choice = draws.range(0, 11);

        if let Some(kept) = self.visits.get(slot) {
            match choice {
                0..4 => return Some((kept.clone(), Way::Kept)),
                4 | 5 => {
                    let channel = connect(&kept.tls, MASTER_HOST, kept.place);
                    return Some((Visit { channel, ..kept.clone() }, Way::Anew));
                }
                6 => return Some((kept.clone(), Way::AsPeer)),
                7 => return Some((kept.clone(), Way::Misled)),
                _ => {}
            }
        }

        // Most connections stay for long, so that they meet changes of the files.
        let visit = self.new_visit(draws)?;
        if slot >= self.visits.len() {
            self.visits.push(visit.clone());
        } else if choice == 8 {
            self.visits[slot] = visit.clone();
        }
        Some((visit, Way::Anew))
    }

    fn new_visit(&self, draws: &mut Rng) -> Option<Visit> {
        let mut world = self.simulation.world();
        let place = draws.any() as usize % world.masters.len();
        let certificate = world.some_certificate(draws);

        // Each connection has files of its own. It trusts no authority that the master must have left, and so sees a renewal.
        let machine = format!("{}-{}", self.name, draws.any());
        let authorities = world.master_files(place).shows.up_to(LAST_AUTHORITY);
        File::Authorities.write(&machine, &String::from_iter(authorities.map(Authority::pem)));
        drop(world);

        let mut files = TlsFiles { ca: Some(File::Authorities.path(&machine)), ..TlsFiles::default() };
        if let Some(certificate) = certificate {
            File::Certificate.write(&machine, &certificate.pem());
            File::Key.write(&machine, &certificate.key_pem());
            files.cert = Some(File::Certificate.path(&machine));
            files.key = Some(File::Key.path(&machine));
        }

        let mut options = TlsOptions::default();
        if draws.range(0, 2) == 0 {
            options.versions = Versions::Tls12;
        }
        match Tls::load_with(files, options) {
            Ok(tls) => Some(Visit { place, certificate, channel: connect(&tls, MASTER_HOST, place), tls }),
            Err(error) => {
                // A process does not begin to use a certificate in its last second.
                let has_expired = certificate.is_some_and(|it| it.ends <= wall_seconds());
                self.simulation.world().ledger.check(Invariant::CertificateTaken, has_expired, || {
                    format!("{certificate:?} is not loaded: {error}")
                });
                None
            }
        }
    }
}
