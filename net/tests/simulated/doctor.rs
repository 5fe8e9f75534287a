//! Checks `doctor` both ways: it names every lasting fault of a master and nothing else, and the cluster survives the
//! failures that it says may happen.

use quorate_core::random::Rng;
use quorate_net::{
    Client, ClientOptions, TestCluster,
    rt::{Duration, sleep},
};
use quorate_proto::v2;
use std::collections::BTreeSet;

/// Longer than an election, and than the reconnection of a peer.
const LASTING: Duration = Duration::from_secs(10);
const SEEDS: u64 = 16;

fn client_of(cluster: &TestCluster, id: u64) -> Client {
    Client::new(&cluster.endpoints()[id as usize - 1..][..1], ClientOptions::default()).unwrap()
}

async fn examine(cluster: &TestCluster, id: u64) -> v2::Examination {
    client_of(cluster, id).examine(v2::ExamineRequest::default()).await.unwrap()
}

fn subjects(examination: &v2::Examination, kind: &str) -> BTreeSet<String> {
    examination.findings.iter().filter(|it| it.kind == kind).map(|it| it.subject.clone()).collect()
}

async fn assert_healthy(cluster: &TestCluster, seed: u64) {
    sleep(LASTING).await;
    for id in cluster.masters() {
        let examination = examine(cluster, id).await;
        // A test cluster has no users.
        let kinds = Vec::from_iter(examination.findings.iter().map(|it| it.kind.as_str()));
        assert_eq!(kinds, ["authentication-off"], "seed {seed}");
        assert_eq!(examination.spare_voters as usize, cluster.masters().len() / 2, "seed {seed}");
    }
}

#[madsim::test]
async fn every_lasting_fault_is_named_and_a_spare_master_may_fail() {
    for seed in 0..SEEDS {
        let draws = &mut Rng::new(seed, 0);
        let size = [3, 5][seed as usize % 2];
        let mut cluster = TestCluster::start(size).await.unwrap();
        assert_healthy(&cluster, seed).await;

        let mut well = cluster.masters();
        let mut take = |well: &mut Vec<u64>| well.swap_remove(draws.range(0, well.len() as u64 - 1) as usize);
        let faulty = Vec::from_iter((0..seed as usize / 2 % (size / 2 + 2)).map(|_| take(&mut well)));

        // Some faulty masters keep responding, but get no log entries. They are never enough to elect their own leader.
        let (cut_off, killed) = faulty.split_at(faulty.len().min(seed as usize / 4).min(size / 2));
        let mut killed = killed.to_vec();
        cluster.partition(cut_off);
        for id in &killed {
            cluster.kill(*id).await;
        }
        sleep(LASTING).await;

        let expected_spare = (size / 2).checked_sub(faulty.len());
        for id in well.clone() {
            let examination = examine(&cluster, id).await;
            let named = |ids: &[u64]| BTreeSet::from_iter(ids.iter().map(|id| format!("masters/{id}")));
            let behind = named(if expected_spare.is_some() { cut_off } else { &[] });

            assert_eq!(subjects(&examination, "master-away"), named(&killed), "seed {seed}");
            assert_eq!(subjects(&examination, "master-behind"), behind, "seed {seed}");
            assert_eq!(
                subjects(&examination, "no-leader").is_empty(),
                expected_spare.is_some(),
                "seed {seed}"
            );
            assert_eq!(examination.spare_voters as usize, expected_spare.unwrap_or(0), "seed {seed}");
        }

        for _ in 0..examine(&cluster, well[0]).await.spare_voters {
            killed.push(take(&mut well));
            cluster.kill(killed[killed.len() - 1]).await;
            client_of(&cluster, well[0]).put("key", "value").await.unwrap();
        }

        cluster.heal();
        for id in killed {
            cluster.restart(id).await.unwrap();
        }
        assert_healthy(&cluster, seed).await;
    }
}
