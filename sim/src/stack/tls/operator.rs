//! The operator, who changes the files of the masters. No file is replaced at once, and a key may come long after its certificate.

use super::{
    File, LAST_AUTHORITY, MASTER_HOST, NOTICED_WITHIN,
    issuing::{Authority, YEAR},
    master_name,
};
use crate::stack::{MILLISECOND, Simulation};
use futures::future::join_all;
use quorate_core::random::Rng;

/// How much of a file is written first. It ends within the first certificate, key or list.
const FIRST_BYTES: usize = 60;
/// How long a file stays incomplete, or a certificate without its key, in milliseconds.
const GAPS_MS: [u64; 5] = [0, 0, 5, 100, 700];
/// How long a certificate for the wrong host stays in place after a revocation, in milliseconds.
const MISTAKE_MS: u64 = 3_000;

fn some_gap(draws: &mut Rng) -> u64 {
    GAPS_MS[draws.range(0, GAPS_MS.len() as u64 - 1) as usize]
}

impl Simulation {
    /// Replaces a file of a master, which is cut off for `gap_ms` meanwhile.
    async fn replace_file(&self, place: usize, file: File, text: &str, gap_ms: u64) {
        self.write_file(place, file, &text[..FIRST_BYTES]);
        self.wait_ms(gap_ms).await;
        self.write_file(place, file, text);
    }

    fn write_file(&self, place: usize, file: File, text: &str) {
        let mut world = self.world();
        let now = world.time();
        world.master_files(place).changed_at = now;

        file.write(&master_name(place), text);
        world.tell_master(place, "file", || format!("{file:?} has {} bytes", text.len()));
    }

    /// Does something at all masters at once, and gives each a gap of its own.
    async fn at_all_masters<F: Future<Output = ()>>(&self, draws: &mut Rng, work: impl Fn(usize, u64) -> F) {
        let masters = self.world().masters.len();
        let all = Vec::from_iter((0..masters).map(|place| work(place, some_gap(draws))));
        join_all(all).await;
    }

    /// Gives a master a new certificate for this host.
    async fn renew_master(&self, place: usize, host: &'static str, gap_ms: u64) {
        let new = self.world().certificates().issue("master", Some(host), YEAR);
        self.world().master_files(place).own = None;

        self.replace_file(place, File::Certificate, &new.pem(), gap_ms).await;
        self.wait_ms(gap_ms).await;
        self.replace_file(place, File::Key, &new.key_pem(), 0).await;

        if host == MASTER_HOST {
            self.world().master_files(place).own = Some(new);
        }
    }

    /// Writes the list of revoked certificates, as it is decided, at all masters.
    async fn publish_revoked(&self, draws: &mut Rng) {
        let decided = &self.world().certificates().decided.clone();
        let text = &decided.revoked_pem();

        let publish = |place, gap_ms| async move {
            self.replace_file(place, File::Revoked, text, gap_ms).await;
            self.world().master_files(place).written.revoked.clone_from(&decided.revoked);
        };
        self.at_all_masters(draws, publish).await;
    }

    /// Writes the file of authorities, as it is decided, at all masters.
    async fn publish_authorities(&self, draws: &mut Rng) {
        let decided = &self.world().certificates().decided.clone();
        let text = &decided.authorities_pem();

        let publish = |place, gap_ms| async move {
            self.replace_file(place, File::Authorities, text, gap_ms).await;

            let mut world = self.world();
            let written = &mut world.master_files(place).written;
            written.oldest = decided.oldest;
            written.newest = decided.newest;
        };
        self.at_all_masters(draws, publish).await;
    }

    /// Renews the certificates of all masters. Sometimes the old ones are revoked at once, while connections still use them.
    pub(super) async fn renew_masters(&self, draws: &mut Rng) {
        let old = Vec::from_iter(self.world().certificates().masters.iter().filter_map(|files| files.own));
        self.at_all_masters(draws, |place, gap_ms| self.renew_master(place, MASTER_HOST, gap_ms)).await;

        if draws.range(0, 2) == 0 {
            self.world().certificates().decided.revoked.extend(old);
            self.publish_revoked(draws).await;
        }
    }

    /// Revokes half of the certificates that users have got so far.
    pub(super) async fn revoke_users(&self, draws: &mut Rng) {
        let of_users = self.world().certificates().of_users.clone();
        for certificate in of_users {
            if draws.range(0, 1) == 0 {
                self.world().certificates().decided.revoked.insert(certificate);
            }
        }
        self.publish_revoked(draws).await;
    }

    /// Gives the masters certificates that they must not use. A revocation must take effect meanwhile.
    pub(super) async fn misissue(&self, draws: &mut Rng) {
        self.at_all_masters(draws, |place, gap_ms| self.renew_master(place, "elsewhere.quorate", gap_ms))
            .await;
        self.revoke_users(draws).await;

        self.wait_ms(MISTAKE_MS).await;
        self.renew_masters(draws).await;
    }

    /// Adds a new authority, renews the masters' certificates with it, and removes the old one. A paused master misses steps.
    pub(super) async fn change_authority(&self, draws: &mut Rng) {
        let next = Authority(self.world().certificates().issuer.0 + 1);
        if next > LAST_AUTHORITY {
            return;
        }

        self.world().certificates().decided.newest = next;
        self.publish_authorities(draws).await;
        self.wait_ms(NOTICED_WITHIN / MILLISECOND).await;

        self.world().certificates().issuer = next;
        self.renew_masters(draws).await;
        self.wait_ms(NOTICED_WITHIN / MILLISECOND).await;

        self.world().certificates().decided.oldest = next;
        self.publish_authorities(draws).await;
        self.world().count("the authority was changed");
    }
}
