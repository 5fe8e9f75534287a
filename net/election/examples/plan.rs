//! The ten lines of `docs/guides/election.md`: leads once, and writes until it has to stop.
//!
//! `cargo run -p quorate-election --example plan -- 127.0.0.1:2379 10.0.0.7:80`

use quorate_election::{
    Config, Election, Etcd, Member,
    etcd::{PutRequest, TxnRequest},
};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, endpoint, me] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: plan ENDPOINT ADDRESS".into());
    };
    let config = Config::new("scheduler", Member::new(me, me));
    let mut election = Election::join(Etcd::connect([endpoint])?, config)?;
    let reign = election.elected().await;
    loop {
        reign.guarded(TxnRequest::of(PutRequest::of("plan", me.clone()))).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
