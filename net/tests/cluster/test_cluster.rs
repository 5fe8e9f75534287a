//! `TestCluster` and its faults. These tests run on tokio, and through `simulated.rs` on madsim.

use quorate_net::{
    Client, ClientOptions, TestCluster,
    rt::{Duration, Instant, sleep},
};
use quorate_proto::v1 as pb;

async fn count(client: &Client, prefix: &'static str) -> usize {
    let request =
        pb::ListRequest { prefix: prefix.into(), limit: 1_000, keys_only: true, ..Default::default() };
    client.list(request).await.unwrap().items.len()
}

fn client_of(cluster: &TestCluster, id: u64, deadline: Duration) -> Client {
    let endpoint = cluster.endpoints().remove(id as usize - 1);
    Client::new(&[endpoint], ClientOptions { deadline, ..ClientOptions::default() }).unwrap()
}

async fn await_equal_states(cluster: &TestCluster) {
    let client = cluster.client();
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let mut hashes = Vec::new();
        for endpoint in cluster.endpoints() {
            hashes.push(client.status(&endpoint).await.ok().map(|status| status.state_hash));
        }
        if hashes.iter().all(|hash| hash.is_some() && *hash == hashes[0]) {
            return;
        }

        assert!(Instant::now() < deadline, "{hashes:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn writes_survive_kills_of_leaders_and_of_all_masters() {
    let builder =
        TestCluster::builder(3).configure(|it| (it.snapshot_entries, it.trailing_entries) = (20, 5));
    let mut cluster = builder.start().await.unwrap();
    let client = cluster.client();

    for round in 0..3 {
        let leader = cluster.leader().await;
        cluster.kill(leader).await;
        assert_ne!(cluster.leader().await, leader);

        for number in 0..30 {
            client.put(format!("k/{round}/{number}"), "v").await.unwrap();
        }
        cluster.restart(leader).await.unwrap();
    }

    for id in cluster.masters() {
        cluster.kill(id).await;
    }
    assert!(client_of(&cluster, 1, Duration::from_millis(200)).get("k/0/0").await.is_err());
    for id in cluster.masters() {
        cluster.restart(id).await.unwrap();
    }
    assert_eq!(count(&client, "k/").await, 90);
    await_equal_states(&cluster).await;
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn a_partitioned_leader_serves_nothing_until_the_partition_heals() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let client = cluster.client();
    client.put("k/before", "v").await.unwrap();

    let isolated = cluster.leader().await;
    cluster.partition(&[isolated]);
    assert_ne!(cluster.leader().await, isolated);
    client.put("k/during", "v").await.unwrap();

    let impatient = client_of(&cluster, isolated, Duration::from_secs(1));
    assert!(impatient.get("k/before").await.is_err());
    cluster.restart(isolated).await.unwrap();
    assert!(impatient.get("k/before").await.is_err(), "the partition outlasts a restart");

    cluster.heal();
    assert_eq!(count(&client_of(&cluster, isolated, Duration::from_secs(20)), "k/").await, 2);
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn clusters_of_one_test_share_nothing() {
    let one = TestCluster::start(1).await.unwrap();
    let other = TestCluster::start(1).await.unwrap();

    one.client().put("k/one", "v").await.unwrap();
    assert_eq!(count(&other.client(), "k/").await, 0);
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn invalid_settings_are_rejected() {
    for size in [0, 1_000] {
        let error = TestCluster::start(size).await.unwrap_err().to_string();
        assert!(error.contains(&size.to_string()), "{error}");
    }

    let builder = TestCluster::builder(1).configure(|it| it.log_bytes.snapshot = 0);
    assert!(builder.start().await.unwrap_err().to_string().contains("log_bytes.snapshot"));
}
