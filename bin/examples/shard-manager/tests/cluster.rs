//! The shard manager on real masters in this process, through the typed client.
#![cfg(not(madsim))]

use quorate_client::client::ApplicationError;
use quorate_net::TestCluster;
use shard_manager::{Command, Rejection, ShardManager};

#[tokio::test]
async fn shards_outlive_the_leader() -> Result<(), Box<dyn std::error::Error>> {
    let mut cluster = TestCluster::builder(3).application::<ShardManager>().start().await?;
    let client = cluster.client();

    client.command::<ShardManager>(&Command::Grow(8)).await?;
    let orders = client.command::<ShardManager>(&Command::Heartbeat("server-1".into())).await?;
    assert_eq!(orders.serve.len(), 8);

    let leader = cluster.leader().await;
    cluster.kill(leader).await;

    assert_eq!(client.query::<ShardManager>(&7).await?.epoch, orders.serve[7].epoch);
    assert_eq!(
        client.query::<ShardManager>(&8).await,
        Err(ApplicationError::Rejected(Rejection::UnknownShard))
    );
    Ok(())
}
