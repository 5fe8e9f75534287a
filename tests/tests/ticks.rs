//! Participants, ticks and feeds with real masters: through the client library, plain gRPC and the command line.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use pb::{Feed, ParticipantRole as Role, timestamps_client::TimestampsClient};
use quorate_net::{Client, ClientError, ClientStream, api as pb, client::Participant, rt::timeout};
use quorate_tests::{Cluster, Options};
use std::{fs, os::unix::fs::symlink, time::Duration};

const SOON: Duration = Duration::from_secs(60);

/// Plays a story on a new cluster. Ticks are sent on other threads, so the story may block.
fn play(masters: u64, story: impl AsyncFnOnce(&mut Cluster, Client)) {
    let mut cluster = Cluster::start(Options { masters, ..Options::default() });
    cluster.wait_level();
    tokio::runtime::Runtime::new().expect("a runtime can be built").block_on(async {
        let client = Client::connect(cluster.endpoints(), None).await.expect("the masters answer");
        timeout(SOON, story(&mut cluster, client)).await.expect("the story ends in time");
    });
}

async fn join(client: &Client, role: Role, ttl_ms: u64) -> Participant {
    let request = pb::RegisterParticipantRequest {
        role: role.into(),
        name: format!("{role:?}"),
        ttl_ms,
        ..Default::default()
    };
    client.participate(request).await.expect("it is registered")
}

fn messages(client: &Client, feed: Feed) -> ClientStream<pb::FeedMessage> {
    let replies =
        client.watch_feed(pb::ReadFeedRequest { feed: feed.into(), limit: 2, ..Default::default() });
    replies.map_ok(|reply| stream::iter(reply.messages).map(Ok)).try_flatten().boxed()
}

async fn first_above(ticks: &mut ClientStream<pb::FeedMessage>, timestamp: u64) -> u64 {
    loop {
        let tick = ticks.next().await.expect("a watch does not end").expect("nor fail").timestamp;
        if tick > timestamp {
            return tick;
        }
    }
}

#[test]
fn a_write_holds_the_tick_across_a_change_of_leaders_and_a_dead_proxy_does_not() {
    play(3, async |cluster, client| {
        let (proxy, writer) =
            (join(&client, Role::Proxy, 30_000).await, join(&client, Role::Writer, 30_000).await);
        let mut ticks = messages(&client, Feed::ProxyTicks);
        let (cli, leader) = (cluster.cli(), cluster.leader());
        let write = async |timestamp| {
            let dead = join(&client, Role::Proxy, 1_000).await.id();
            cluster.master(leader).kill();
            while client.call(pb::GetParticipantRequest { id: dead }).await.is_ok() {}
            let proxies = &cli.json(&["tick", "show"])["proxies"];
            assert_eq!(proxies["tick_text"], proxies["tick"].to_string());
            assert!(
                proxies["tick"].as_u64().unwrap() <= timestamp && proxies["slowest"] == proxy.id(),
                "{proxies}"
            );
            timestamp
        };
        let written = proxy.write(write).await.unwrap();
        let tick = first_above(&mut ticks, written).await;
        writer.has_read(tick);
        assert_eq!(
            cli.json(&["tick", "watch", "--writers", "--after", "0", "--count", "1"])["timestamp"],
            tick
        );
        assert!(cli.run(&["tick", "watch", "--count", "1"]).ok().contains("proxies at"));
        proxy.leave().await.unwrap();
        let list = cli.run(&["participant", "list"]).ok();
        assert!(list.contains("Writer") && !list.contains("Proxy"), "{list}");
    });
}

#[test]
fn a_proxy_that_a_tick_has_passed_is_told_not_to_acknowledge_its_rows() {
    play(1, async |cluster, client| {
        let (proxy, _other) = (join(&client, Role::Proxy, 2_000).await, join(&client, Role::Proxy, 0).await);
        let write = async |timestamp| {
            cluster.cli().run(&["participant", "remove", &proxy.id().to_string()]).ok();
            first_above(&mut messages(&client, Feed::ProxyTicks), timestamp).await
        };
        assert!(matches!(proxy.write(write).await, Err(ClientError::Deadline { .. })));
        let next = proxy.write(async |_| panic!("it writes")).await;
        assert!(matches!(next, Err(ClientError::Refused { code: pb::RefusalCode::NotFound, .. })));
    });
}

#[test]
fn a_watch_gets_each_definition_once_while_every_master_is_killed_in_turn() {
    play(3, async |cluster, client| {
        cluster.cli().run(&["collection", "create", "c", "--field", "id:int64:key"]).ok();
        let mut watch = messages(&client, Feed::Definitions);
        watch.try_next().await.unwrap();
        for id in cluster.ids() {
            cluster.master(id).kill();
            let mut defined = Vec::new();
            for number in 0..5 {
                let create = pb::CreatePartitionRequest {
                    request_id: None,
                    collection: "c".into(),
                    name: format!("p{id}{number}"),
                };
                let definition = Some(pb::define_request::Definition::CreatePartition(create));
                let timestamp = client.timestamp().await.unwrap();
                defined.push(
                    client.call(pb::DefineRequest { request_id: None, timestamp, definition }).await.unwrap(),
                );
            }
            assert_eq!(watch.by_ref().take(5).try_collect::<Vec<_>>().await.unwrap(), defined);
            cluster.master(id).start();
            cluster.wait_caught_up(id);
        }
        cluster.cli().run(&["collection", "watch", "--after", "1"]).refused(1, &["after is 1", "are kept"]);
    });
}

#[test]
fn a_stream_of_timestamps_answers_in_order_up_to_its_first_refusal() {
    play(1, async |cluster, _| {
        let mut service = TimestampsClient::connect(format!("http://{}", cluster.endpoint(1))).await.unwrap();
        let requests = (1..=600).chain([0, 1]).map(|count| pb::AllocateTimestampsRequest { count });
        let mut replies = service.allocate_many(stream::iter(requests)).await.unwrap().into_inner();
        let mut end = 0;
        for count in 1..=600 {
            let reply = replies.message().await.unwrap().unwrap();
            assert!(reply.count == count && reply.first >= end, "{reply:?} after {end}");
            end = reply.first + u64::from(count);
        }
        assert_eq!(replies.message().await.unwrap_err().code(), tonic::Code::InvalidArgument);
    });
}

#[test]
fn files_are_loaded_together_or_not_at_all() {
    play(1, async |cluster, _| {
        let (cli, folder) = (cluster.cli(), cluster.directory().path().join("configs"));
        let load = || cli.run(&["config", "load", &folder.to_string_lossy()]);
        // As Kubernetes mounts a ConfigMap, and as an editor locks a file.
        fs::create_dir_all(folder.join("..data/more")).unwrap();
        symlink("..data/more", folder.join("more")).unwrap();
        symlink("nowhere", folder.join(".#a.yaml")).unwrap();
        fs::write(folder.join(".hidden.yaml"), "hidden: 1").unwrap();
        load().refused(2, &["no .yaml or .yml file"]);
        fs::write(folder.join("a.yaml"), "\u{feff}master:\r\n  port: 1\r\n  name: köln\r\n").unwrap();
        fs::write(folder.join("more/b.YML"), "x: 1\ny: z: 2").unwrap();
        load().refused(2, &["b.YML", "line 2"]);
        cli.run(&["config", "get", "master.port"]).refused(1, &["/master/port"]);
        fs::write(folder.join("more/b.YML"), "Master.Port: 2").unwrap();
        load().ok();
        assert_eq!(
            cli.run(&["config", "get", "master.port", "/master/port", "master.name"]).ok(),
            "2\n2\nköln\n"
        );
        cli.run(&["config", "set", "java", "-Xmx4g"]).ok();
    });
}
