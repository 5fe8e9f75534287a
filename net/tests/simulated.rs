//! The same driver, peers, services and client on a simulated runtime, network and disk.
#![cfg(madsim)]
#![allow(missing_docs, clippy::unwrap_used)]

#[path = "cluster/application.rs"]
mod application;
#[path = "simulated/doctor.rs"]
mod doctor;
#[path = "cluster/test_cluster.rs"]
mod test_cluster;

use madsim::runtime::Handle;
use quorate_net::{
    Client, ClientOptions, TestCluster,
    rt::{Duration, Instant},
};
use quorate_proto::v1 as pb;

#[madsim::test]
async fn a_client_on_another_machine_is_served_soon_after_a_leader_is_killed() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let endpoints = cluster.endpoints();
    let machine = Handle::current().create_node().ip("10.0.1.1".parse().unwrap()).build();
    let client = machine.spawn(async move { Client::new(&endpoints, ClientOptions::default()) });
    let client = client.await.unwrap().unwrap();

    for round in 0..4 {
        let leader = cluster.leader().await;
        let killed = Instant::now();
        cluster.kill(leader).await;

        let client = client.clone();
        let submitted = machine.spawn(async move { client.submit_job(&format!("job-{round}"), job()).await });
        assert_eq!(submitted.await.unwrap().unwrap().job.unwrap().state(), pb::JobState::Created);
        assert!(killed.elapsed() < Duration::from_secs(2), "{:?}", killed.elapsed());
        cluster.restart(leader).await.unwrap();
    }
}

fn job() -> pb::JobSpecification {
    let argv = vec!["true".to_owned()];
    pb::JobSpecification { r#type: pb::JobType::Batch.into(), argv, tasks: 1, ..Default::default() }
}
