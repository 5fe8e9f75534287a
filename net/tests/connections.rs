//! Clients that keep connections open without using them, which is known to have broken other systems. docs/internals/regressions.md names them.
#![cfg(not(madsim))]
#![allow(missing_docs, clippy::unwrap_used)]

use quorate_core::{
    Config,
    contract::{FlowControl, LeaseTimes, MemberAddress, Timing},
    types::{ClusterId, NodeId, StorageId},
};
use quorate_election::{Election, Etcd, Member};
use quorate_net::{
    Client, ClientOptions, RunningNode, ServerConfig,
    limits::{CLIENT_SILENCE, CONNECTION_ALIVE, GREETING_WITHIN},
    ports::ReservedPort,
    rt::{Duration, Instant, timeout},
    start_server,
};
use std::{fs, path::PathBuf, process};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// The beginning of an HTTP/2 connection, with empty settings.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Generous, for a busy machine.
const SLACK: Duration = Duration::from_secs(10);

/// A cluster of one node.
struct Alone {
    directory: PathBuf,
    address: MemberAddress,
    _ports: [ReservedPort; 2],
    _node: RunningNode,
}

impl Drop for Alone {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}

impl Alone {
    async fn start(name: &str) -> Self {
        let directory = std::env::temp_dir().join(format!("quorate-net-{}-{name}", process::id()));
        let _ = fs::remove_dir_all(&directory);
        let ports = [(); 2].map(|()| ReservedPort::new().unwrap());
        let [peer, client] = [0, 1].map(|at: usize| ports[at].address().to_string());
        let address = MemberAddress { peer, client };
        let core = Config {
            cluster: ClusterId(77),
            node: NodeId(1),
            storage: StorageId(1),
            members: [(NodeId(1), address.clone())].into(),
            joins: false,
            timing: Timing::default(),
            executor_lease: LeaseTimes::default(),
            snapshot_entries: 50,
            trailing_entries: 10,
            log_bytes: quorate_core::contract::LogBytes::default(),
            snapshot_rate: 0,
            flow: FlowControl::default(),
            level: quorate_core::level::FEATURE_LEVEL,
        };
        let config = ServerConfig {
            core,
            data_dir: directory.join("1"),
            peer_listen: address.peer.clone(),
            client_listen: address.client.clone(),
            insecure: false,
            space: quorate_net::storage::SpaceLimits::default(),
            scrub: quorate_net::ScrubOptions::default(),
            tape: None,
        };
        let node = start_server(config).await.unwrap();
        Self { directory, address, _ports: ports, _node: node }
    }

    async fn works(&self) {
        let client =
            Client::new(std::slice::from_ref(&self.address.client), ClientOptions::default()).unwrap();
        client.put("k", "v").await.unwrap();
    }

    async fn gauge_becomes(&self, gauge: &str, wanted: &str) {
        let deadline = Instant::now() + SLACK;
        loop {
            let mut scrape = TcpStream::connect(&self.address.client).await.unwrap();
            scrape.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
            let mut page = String::new();
            scrape.read_to_string(&mut page).await.unwrap();

            let found = page.lines().find_map(|line| line.strip_prefix(gauge)).unwrap().trim();
            if found == wanted {
                return;
            }
            assert!(Instant::now() < deadline, "{gauge} is {found}, and not {wanted}");
        }
    }
}

/// How long it took until the server ended the connection.
async fn ended(mut connection: TcpStream, within: Duration) -> Duration {
    let began = Instant::now();
    let mut bytes = Vec::new();
    let end = timeout(within + SLACK, connection.read_to_end(&mut bytes)).await;
    assert!(end.is_some(), "it is still there after {:?}", began.elapsed());
    began.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_never_says_what_it_is_is_closed() {
    let alone = Alone::start("silent").await;
    alone.works().await;
    for address in [&alone.address.client, &alone.address.peer] {
        let silent = TcpStream::connect(address).await.unwrap();
        let mut half = TcpStream::connect(address).await.unwrap();
        half.write_all(&GREETING[..10]).await.unwrap();
        let (silent, half) = tokio::join!(ended(silent, GREETING_WITHIN), ended(half, GREETING_WITHIN));
        for took in [silent, half] {
            assert!(took > GREETING_WITHIN / 2, "it had some time: {took:?}");
        }
    }
    alone.works().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_greeting_that_comes_byte_by_byte_has_no_more_time() {
    let alone = Alone::start("slow").await;
    let mut slow = TcpStream::connect(&alone.address.client).await.unwrap();
    let began = Instant::now();
    let mut sent = 0;
    // At one byte per second, the preface takes ten times as long as allowed, so the connection must end while bytes still arrive.
    while began.elapsed() < GREETING_WITHIN + SLACK {
        let pause = Duration::from_secs(1);
        match timeout(pause, slow.read(&mut [0; 256])).await {
            Some(Ok(0) | Err(_)) => {
                assert!((1..24).contains(&sent), "{sent} bytes");
                return;
            }
            // The server sends its own settings first.
            Some(Ok(_)) => continue,
            None => {}
        }
        let _ = slow.write_all(&GREETING[sent..=sent]).await;
        sent += 1;
    }
    panic!("it is still there after {sent} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_whose_headers_never_end_is_given_up_with_its_connection() {
    let alone = Alone::start("headers").await;
    let mut stuck = TcpStream::connect(&alone.address.client).await.unwrap();
    stuck.write_all(GREETING).await.unwrap();
    // A frame of a hundred bytes, of which ten arrive. The client does not answer the server's pings either.
    stuck.write_all(b"\0\0\x64\x01\x04\0\0\0\x010123456789").await.unwrap();
    ended(stuck, CONNECTION_ALIVE + CLIENT_SILENCE).await;
    alone.works().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_is_dropped_closes_its_connection() {
    let alone = Alone::start("dropped").await;
    for _ in 0..3 {
        alone.works().await;
    }

    // The scrape has one.
    alone.gauge_becomes("quorate_client_connections", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_of_an_election_closes_the_watches_that_it_replaces() {
    let alone = Alone::start("election").await;
    alone.works().await;
    let etcd = Etcd::connect([&alone.address.client]).unwrap();
    let config = quorate_election::Config::new("leader", Member::new("one", ""));
    let mut election = Election::join(etcd, config.with_ttl(2)).unwrap();

    // Each renewal is confirmed by a read, after which the key is watched anew.
    let leadership = election.elected().await;
    for _ in 0..4 {
        leadership.renewed(leadership.until()).await;
    }
    drop(leadership);
    election.stop().await;

    alone.gauge_becomes("etcd_debugging_mvcc_watch_stream_total", "0").await;
}
