//! A user's application on real masters: its rolling upgrade, and the requests that they refuse. These tests run on
//! tokio, and through `simulated.rs` on madsim.

use quorate_application::{Application, Event, Record, Transaction, View};
use quorate_core::limits::{APPLICATION_VALUE_BYTES, APPLICATION_WRITES};
use quorate_net::{
    Client, ClientError, TestCluster,
    client::ApplicationError,
    rt::{Duration, Instant, sleep},
};
use quorate_proto::{message, v1::RefusalCode, v2};
use serde::{Deserialize, Serialize};

/// The version that panics at every event.
const FAULTY: u32 = 3;

struct Tally<const VERSION: u32>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Command {
    Add { amount: u64 },
    Double,
    Panic,
    Write { records: usize, bytes: usize },
    PanicLater,
}

#[derive(Default, Serialize, Deserialize)]
struct Total(u64);

impl Record for Total {
    const TABLE: &str = "total";
    type Key = ();
}

#[derive(Serialize, Deserialize)]
struct Filler(String);

impl Record for Filler {
    const TABLE: &str = "filler";
    type Key = u64;
}

impl<const VERSION: u32> Application for Tally<VERSION> {
    const NAME: &str = "tally";
    const VERSION: u32 = VERSION;
    type Command = Command;
    type Reply = u64;
    type Query = ();
    type Answer = (u32, u64);
    type Rejection = String;
    type Timer = ();

    fn apply(state: &mut Transaction<'_, Self>, command: Command) -> Result<u64, String> {
        let Total(mut total) = state.get(&()).unwrap_or_default();
        state.put(&(), &Total(u64::MAX));

        match command {
            Command::Add { amount } => total = total.checked_add(amount).ok_or("too much")?,
            Command::Double => total *= 2,
            Command::Panic => panic!("on purpose"),
            Command::Write { records, bytes } => {
                (0..records as u64).for_each(|key| state.put(&key, &Filler("x".repeat(bytes))));
            }
            Command::PanicLater => state.set_timer(&(), Duration::ZERO),
        }
        state.put(&(), &Total(total));
        Ok(total)
    }

    fn query(state: &View<'_>, (): ()) -> Result<(u32, u64), String> {
        Ok((state.version(), state.get::<Total>(&()).unwrap_or_default().0))
    }

    fn on_event(_: &mut Transaction<'_, Self>, event: Event<()>) {
        assert_ne!(event, Event::Timer(()), "on purpose");
        assert_ne!(VERSION, FAULTY, "on purpose");
    }

    fn first_version(command: &Command) -> u32 {
        if matches!(command, Command::Double) { 2 } else { 1 }
    }
}

async fn await_status(
    client: &Client,
    holds: impl Fn(&v2::ApplicationStatus) -> bool,
) -> v2::ApplicationStatus {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let status = client.call_v2(v2::ApplicationStatusRequest::default()).await.unwrap();
        if holds(&status) {
            return status;
        }

        assert!(Instant::now() < deadline, "{status:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn refusal(client: &Client, application: &str, command: &str) -> (RefusalCode, String) {
    let request =
        message!(v2::CallApplicationRequest { application: application.into(), command: command.into() });
    match client.call_v2(request).await {
        Err(ClientError::Refused { code, message }) => (code, message),
        other => panic!("{command} gives {other:?}"),
    }
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn a_rolling_upgrade_switches_when_the_last_master_has_the_new_version() {
    let mut cluster = TestCluster::builder(3).application::<Tally<1>>().start().await.unwrap();
    let client = cluster.client();

    for id in cluster.masters() {
        assert_eq!(client.command::<Tally<2>>(&Command::Add { amount: 1 }).await, Ok(id));
        let (code, why) = refusal(&client, "", r#""double""#).await;
        assert!(code == RefusalCode::Precondition && why.contains("needs version 2"), "{why}");

        cluster.restart_with::<Tally<2>>(id).await.unwrap();
    }

    await_status(&client, |status| status.running.as_ref().is_some_and(|it| it.version == 2)).await;
    assert_eq!(client.command::<Tally<2>>(&Command::Double).await, Ok(6));

    // Each master applies its whole log again.
    for id in cluster.masters() {
        cluster.restart(id).await.unwrap();
    }
    assert_eq!(client.query::<Tally<2>>(&()).await, Ok((2, 6)));
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn an_application_starts_only_when_all_masters_have_it() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let client = cluster.client();
    client.put("color", "green").await.unwrap();

    for id in cluster.masters() {
        let (code, why) = refusal(&client, "", r#"{"add":{"amount":1}}"#).await;
        let is_clear = why.contains("runs no application") || why.contains("does not have it");
        assert!(code == RefusalCode::Precondition && is_clear, "{why}");

        cluster.restart_with::<Tally<1>>(id).await.unwrap();
    }

    await_status(&client, |status| status.running.is_some()).await;
    assert_eq!(client.command::<Tally<1>>(&Command::Add { amount: 5 }).await, Ok(5));
    assert!(client.get("color").await.unwrap().item.is_some());
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn what_is_refused_or_rejected_changes_nothing() {
    use RefusalCode::{Invalid, Precondition};

    let cluster = TestCluster::builder(3).application::<Tally<1>>().start().await.unwrap();
    let client = cluster.client();
    client.command::<Tally<1>>(&Command::Add { amount: 7 }).await.unwrap();

    let write = |records, bytes| serde_json::to_string(&Command::Write { records, bytes }).unwrap();
    for (application, command, code, reason) in [
        ("", String::new(), Invalid, "command is missing"),
        ("", "add 1".into(), Invalid, "expected value"),
        ("", r#""triple""#.into(), Invalid, "unknown variant `triple`, expected one of `add`"),
        ("", r#"{"add":{"amount":-1}}"#.into(), Invalid, "add.amount: invalid value: integer `-1`"),
        ("", r#"{"add":{"amount":1,"to":2}}"#.into(), Invalid, "unknown field `to`"),
        ("", r#"{"add":{"amount":1}} 2"#.into(), Invalid, "trailing characters"),
        ("", " ".repeat(APPLICATION_VALUE_BYTES + 1), Invalid, "is the limit"),
        ("bank", r#"{"add":{"amount":1}}"#.into(), Precondition, "the cluster runs tally"),
        ("", r#""panic""#.into(), Precondition, "the application panicked: on purpose"),
        ("", write(APPLICATION_WRITES, 0), Precondition, "changes at once is 10001"),
        ("", write(1, APPLICATION_VALUE_BYTES), Precondition, "the size of the record filler/"),
        ("", write(9, APPLICATION_VALUE_BYTES - 2), Precondition, "writes at once"),
    ] {
        let refused = refusal(&client, application, &command).await;
        assert!(refused.0 == code && refused.1.contains(reason), "{command:.80}: {refused:?}");
    }

    let rejected = client.command::<Tally<1>>(&Command::Add { amount: u64::MAX }).await;
    assert_eq!(rejected, Err(ApplicationError::Rejected("too much".to_owned())));
    assert_eq!(client.query::<Tally<1>>(&()).await, Ok((1, 7)));
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn an_event_that_panics_is_postponed_and_shown() {
    let cluster = TestCluster::builder(3).application::<Tally<1>>().start().await.unwrap();
    let client = cluster.client();
    client.command::<Tally<1>>(&Command::PanicLater).await.unwrap();

    let status = await_status(&client, |status| !status.failing.is_empty()).await;
    assert!(
        status.failing[0].key == "timer/null" && status.failing[0].failure.contains("on purpose"),
        "{status:?}"
    );
    assert_eq!(client.command::<Tally<1>>(&Command::Add { amount: 1 }).await, Ok(1));
}

#[cfg_attr(madsim, madsim::test)]
#[cfg_attr(not(madsim), tokio::test)]
async fn a_version_that_cannot_start_is_a_finding() {
    let cluster = TestCluster::builder(1).application::<Tally<FAULTY>>().start().await.unwrap();
    let client = cluster.client();
    await_status(&client, |status| status.upgrade_failure.contains("on purpose")).await;

    let findings = client.examine(v2::ExamineRequest::default()).await.unwrap().findings;
    assert!(findings.iter().any(|it| it.kind == "application-event-failing"), "{findings:?}");
}
