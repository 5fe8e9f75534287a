//! Looks at learners before `member promote` lets them vote, and so lead.

use super::Shared;
use crate::failure::Failure;
use futures::future::join_all;
use quorate_proto::v1 as pb;
use std::time::Duration;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

const POLL: Duration = Duration::from_millis(200);
const CONNECT: Duration = Duration::from_secs(2);

/// Waits until each of these masters has applied what is committed now.
pub(super) async fn wait(shared: &Shared, ids: &[u64]) -> Result<(), Failure> {
    let cluster = shared.cluster()?;
    let deadline = Instant::now() + shared.timeout;
    let listed = cluster
        .call_with_tail(pb::ClientRequest { body: Some(pb::ListMembersRequest::default().into()) })
        .await?;
    let committed = listed.into_parts().0.index;

    for pb::Member { id, client_address, .. } in
        cluster.members().await?.members.iter().filter(|it| ids.contains(&it.id))
    {
        loop {
            let why = match cluster.status(client_address).await {
                Ok(status) if status.applied_index >= committed => break,
                Ok(status) => format!("it has applied {} of {committed} entries", status.applied_index),
                Err(error) => error.to_string(),
            };
            if Instant::now() >= deadline {
                return Err(Failure::refused(format!("master {id} is not ready to be promoted: {why}"))
                    .with_next("check the master's log, or pass a longer --timeout"));
            }
            sleep(POLL).await;
        }
    }
    Ok(())
}

/// Refuses a master that listens with TLS, and that a client cannot use although it can use another. The leader cannot know that: it
/// calls the other port, by another name.
pub(super) async fn require_usable(shared: &Shared, ids: &[u64]) -> Result<(), Failure> {
    if !shared.has_tls()? {
        return Ok(());
    }
    let cluster = shared.cluster()?;
    let members = cluster.members().await?.members;
    let answers = join_all(members.iter().map(|it| cluster.status(&it.client_address))).await;

    // Behind a load balancer, no master's own address need work.
    if answers.iter().all(Result::is_err) {
        return Ok(());
    }

    for (pb::Member { id, client_address, .. }, answer) in members.iter().zip(answers) {
        if let Err(error) = answer
            && ids.contains(id)
            && matches!(timeout(CONNECT, TcpStream::connect(client_address)).await, Ok(Ok(_)))
        {
            return Err(Failure::refused(format!("no client could use master {id} at {client_address}: {error}")).with_next("if the master's certificate is not valid for that host, install one from `quorate certs issue certs master --renew --hosts LIST`; to promote the master anyway, pass --force"));
        }
    }
    Ok(())
}
