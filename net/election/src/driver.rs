//! The task that drives a [`LeaderWatcher`].

use crate::{Config, Error, Etcd, Leadership, LeadershipChecker, Member, client::words, now, view::View};
use futures::{
    FutureExt as _,
    future::{BoxFuture, Fuse, FusedFuture as _},
};
use quorate_base::types::Time;
use quorate_election_core::{Input, Output};
use quorate_proto::etcd::WatchCreateRequest;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// How long the same failure is not logged again. A campaign that is refused is repeated several times in a second.
const WARN_AGAIN: Duration = Duration::from_mins(1);

/// What an `Election` asks of its driver.
pub(crate) enum Order {
    /// Campaign for as long as the receiver waits for the leadership.
    Campaign(oneshot::Sender<Leadership>),
    /// Forget the leader, and read the key again.
    Doubt,
}

/// Wraps the user's checker, so that a member campaigns only if somebody would use the leadership.
struct Wanted<'a> {
    is_wanted: bool,
    checker: &'a dyn LeadershipChecker,
}

impl LeadershipChecker for Wanted<'_> {
    fn should_campaign(&self, own: &Member) -> bool {
        self.is_wanted && self.checker.should_campaign(own)
    }

    fn is_valid_leader(&self, leader: &Member) -> bool {
        self.checker.is_valid_leader(leader)
    }
}

type Pending = Fuse<BoxFuture<'static, Input>>;

/// Runs until the orders have ended, and the last [`Leadership`] is dropped.
pub(crate) async fn drive(
    etcd: Etcd,
    config: Config,
    checker: impl LeadershipChecker + Send,
    mut orders: mpsc::Receiver<Order>,
    view: watch::Sender<View>,
) {
    let View { mut watcher, mut error } = view.borrow().clone();
    let [mut call, mut watch, mut work] = [(); 3].map(|()| Pending::terminated());
    let mut waiter = None::<oneshot::Sender<Leadership>>;
    let mut warned = None::<(Error, Time)>;
    let mut is_stopping = false;
    let mut input = Input::Deadline;

    loop {
        let is_wanted = !work.is_terminated() || waiter.as_ref().is_some_and(|it| !it.is_closed());
        watcher.step(now(), &Wanted { is_wanted, checker: &checker }, input);

        let mut elected = None;
        while let Some(output) = watcher.poll_output() {
            let etcd = etcd.clone();
            match output {
                Output::Ask(number, request) => {
                    let ask = async move {
                        Input::Answer(number, etcd.ask(&request).await.map_err(|it| words(&it)))
                    };
                    call = ask.boxed().fuse();
                }
                Output::Watch(start_revision) => {
                    let request =
                        WatchCreateRequest { key: config.key.clone(), start_revision, ..Default::default() };
                    watch = async move { etcd.watch(request).await }.boxed().fuse();
                    error = None;
                }
                Output::AfterElected(leadership) => {
                    let (held, dropped) = oneshot::channel::<()>();
                    work = dropped.map(|_| Input::Released).boxed().fuse();
                    elected =
                        Some(Leadership { fence: leadership, etcd, view: view.subscribe(), _held: held });
                }
                // `Leadership::ending` learns this from the view.
                Output::BeforeTransfer => {}
                Output::Failed(failed) => {
                    let is_repeated = warned
                        .as_ref()
                        .is_some_and(|(last, at)| *last == failed && now().since(*at) < WARN_AGAIN);
                    if !is_repeated {
                        tracing::warn!(key = %config.key.escape_ascii(), "{failed}");
                        warned = Some((failed.clone(), now()));
                    }
                    error = Some(failed);
                }
                Output::Done => return drop(view.send(View { watcher, error })),
            }
        }

        view.send_replace(View { watcher: watcher.clone(), error: error.clone() });
        // The leadership is handed out only after the view shows it. If nobody takes it, it is dropped, and so released.
        if let Some(leadership) = elected {
            waiter.take().map(|waiter| waiter.send(leadership));
        }

        let deadline = watcher.next_deadline();
        input = tokio::select! {
            biased;
            input = &mut work => input,
            input = &mut watch => input,
            input = &mut call => input,
            order = orders.recv(), if !is_stopping => match order {
                Some(Order::Campaign(sender)) => {
                    waiter = Some(sender);
                    Input::Deadline
                }
                Some(Order::Doubt) => Input::Doubt,
                None => {
                    is_stopping = true;
                    Input::Stop
                }
            },
            () = tokio::time::sleep(deadline.unwrap_or_default().since(now())), if deadline.is_some() => Input::Deadline,
        };
    }
}
