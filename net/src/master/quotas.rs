//! The quotas of callers at the client port: how much each user and each address uses of its rates and of this master's memory.

use crate::{
    errors::refusal,
    master::{clock::Clock, view::View},
    shared::{
        limits::{CALL_BYTES, CLIENT_MEMORY, CLIENTS_MEMORY},
        rt::{self, AsyncMutex, Duration, lock},
    },
};
use quorate_core::{
    node::Refused,
    throttle::{Throttle, Traffic},
};
use quorate_proto::v1::{self as pb, RefusalCode};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

/// The index of the user in every pair of this file. `Access::limits` has the same order.
const USER: usize = 0;
/// The index of the address in those pairs.
const ADDRESS: usize = 1;

/// The usage of one user, or of one address.
#[derive(Debug, Default)]
pub(crate) struct Account {
    throttle: Mutex<Throttle>,
    memory: AtomicUsize,
    connections: AtomicU64,
    /// Held while a password is checked, so that an address tries one password at a time.
    pub(crate) login: Arc<AsyncMutex<()>>,
}

#[derive(Debug, Default)]
struct Accounts {
    by_name: BTreeMap<String, Arc<Account>>,
    /// How many accounts remained after the last sweep of unused ones.
    kept: usize,
}

/// The accounts of all callers of one master, and their totals.
#[derive(Debug)]
pub(crate) struct QuotaRegistry {
    view: Arc<View>,
    clock: Clock,
    /// The accounts of users, and those of addresses.
    accounts: [Mutex<Accounts>; 2],
    /// The memory of authenticated and of anonymous callers. Counted apart, so that anonymous callers cannot crowd users out.
    pub(crate) memory: [AtomicUsize; 2],
    pub(crate) connections: AtomicU64,
    /// How many requests had to wait for a rate limit.
    pub(crate) slowed: AtomicU64,
    /// How many requests and connections were refused for a limit.
    pub(crate) refused: AtomicU64,
}

/// One caller, with the accounts of its user and of its address.
#[derive(Debug)]
pub(crate) struct CallerQuota {
    pub(crate) caller: Arc<pb::Caller>,
    accounts: [Arc<Account>; 2],
    all: Arc<QuotaRegistry>,
}

impl QuotaRegistry {
    pub(crate) fn new(view: Arc<View>) -> Self {
        let (accounts, memory, connections, slowed, refused) = Default::default();
        Self { view, clock: Clock::start(), accounts, memory, connections, slowed, refused }
    }

    /// Finds or creates an account. `kind` is [`USER`] or [`ADDRESS`].
    fn account(&self, kind: usize, name: &str) -> Arc<Account> {
        let Accounts { by_name, kept } = &mut *lock(&self.accounts[kind]);
        if let Some(account) = by_name.get(name) {
            return Arc::clone(account);
        }

        // Sweeping only when the map has doubled keeps the cost per account constant.
        if by_name.len() > 2 * *kept {
            let now = self.clock.now().time;
            by_name
                .retain(|_, account| Arc::strong_count(account) > 1 || !lock(&account.throttle).is_idle(now));
            *kept = by_name.len();
        }

        Arc::clone(by_name.entry(name.to_owned()).or_default())
    }

    /// Counts a new connection. `None`: the address is at its limit of connections.
    pub(crate) fn connect(self: &Arc<Self>, address: String) -> Option<Visit> {
        let accounts = [Arc::default(), self.account(ADDRESS, &address)];
        let caller = Arc::new(pb::Caller { address, ..Default::default() });

        self.connections.fetch_add(1, Relaxed);
        let others = accounts[ADDRESS].connections.fetch_add(1, Relaxed);
        let visit = Visit(Arc::new(CallerQuota { caller, accounts, all: Arc::clone(self) }));

        // A limit of 0 means none. Dropping a refused connection takes it out of the counts again.
        let too_many = (1..=others).contains(&visit.0.limits()[ADDRESS].connections);
        self.refused.fetch_add(too_many.into(), Relaxed);
        (!too_many).then_some(visit)
    }
}

/// Counts as an open connection until it is dropped. Holds the connection's caller before any login.
#[derive(Debug)]
pub(crate) struct Visit(pub(crate) Arc<CallerQuota>);

impl Drop for Visit {
    fn drop(&mut self) {
        let before = self.0.address().connections.fetch_sub(1, Relaxed);
        debug_assert!(before > 0, "a connection is counted for its address from its start");
        self.0.all.connections.fetch_sub(1, Relaxed);
    }
}

impl CallerQuota {
    /// The quota of a caller at the same address who is logged in as `user`.
    pub(crate) fn as_user(&self, user: String, password_since: u64) -> Arc<Self> {
        let accounts = [self.all.account(USER, &user), Arc::clone(&self.accounts[ADDRESS])];
        let caller = Arc::new(pb::Caller {
            user,
            password_since,
            address: self.caller.address.clone(),
            master: false,
        });
        Arc::new(Self { caller, accounts, all: Arc::clone(&self.all) })
    }

    pub(crate) fn address(&self) -> &Account {
        &self.accounts[ADDRESS]
    }

    fn limits(&self) -> [pb::Limits; 2] {
        self.all.view.access.borrow().limits(&self.caller)
    }

    /// The caller's throttles that have a rate limit, each with its limits.
    fn throttles(&self) -> impl Iterator<Item = (&Mutex<Throttle>, pb::Limits)> {
        self.accounts
            .iter()
            .map(|it| &it.throttle)
            .zip(self.limits())
            .filter(|(_, limits)| limits.requests > 0 || limits.bytes > 0)
    }

    /// Waits until the rate limits admit one request.
    pub(crate) async fn pace(&self, traffic: Traffic) -> Result<(), Refused> {
        let wait = self.turn(traffic)?;
        if !wait.is_zero() {
            Box::pin(rt::sleep(wait)).await;
        }
        Ok(())
    }

    /// Reserves a rate-limit slot, and returns how long the caller must wait for it. Refuses if that would be too long.
    pub(crate) fn turn(&self, traffic: Traffic) -> Result<Duration, Refused> {
        let turn = |longest: Duration, (throttle, limits)| {
            Some(longest.max(lock::<Throttle>(throttle).admit(
                self.all.clock.now().time,
                &limits,
                traffic,
            )?))
        };
        let wait = self.throttles().try_fold(Duration::ZERO, turn);
        let wait =
            wait.ok_or_else(|| self.over_limit(RefusalCode::Exhausted, "requests or bytes in a second"))?;

        if !wait.is_zero() {
            self.all.slowed.fetch_add(1, Relaxed);
        }
        Ok(wait)
    }

    /// Charges transferred bytes to the caller's rates.
    pub(crate) fn carried(&self, bytes: usize) {
        self.throttles().for_each(|(throttle, limits)| {
            lock(throttle).carried(self.all.clock.now().time, &limits, bytes as u64);
        });
    }

    /// How long the caller must wait until the bytes that it has transferred are within its rates.
    pub(crate) fn debt(&self) -> Duration {
        self.throttles()
            .map(|(throttle, limits)| lock(throttle).debt(self.all.clock.now().time, &limits))
            .max()
            .unwrap_or_default()
    }

    /// Counts and logs that the caller is over the limit named by `of`, and returns the refusal.
    pub(crate) fn over_limit(&self, code: RefusalCode, of: &str) -> Refused {
        self.all.refused.fetch_add(1, Relaxed);
        tracing::warn!(user = ?self.caller.user, address = self.caller.address, of, "a client is over its limit");

        let message =
            format!("this user or address is over its limit of {of} (`quorate limit show`); try later");
        if code == RefusalCode::Exhausted { Refused::busy(message) } else { refusal(code, message).into() }
    }

    /// The index of the account that is charged for memory: the user's, or for an anonymous caller the address's.
    fn payer(&self) -> usize {
        if self.caller.user.is_empty() { ADDRESS } else { USER }
    }

    /// Whether the caller holds more memory than its limit divided by `parts`.
    fn exceeds(&self, parts: usize) -> bool {
        let payer = self.payer();
        let [own, all] =
            [&self.accounts[payer].memory, &self.all.memory[payer]].map(|it| parts * it.load(Relaxed));

        let limit = self.limits()[payer].memory as usize;
        // When all callers together hold too much, only those that hold little are served.
        let is_crowded = own > CLIENTS_MEMORY.1 && all > CLIENTS_MEMORY.0.max(limit);
        own > if limit == 0 { CLIENT_MEMORY } else { limit } || is_crowded
    }

    pub(crate) fn is_full(&self) -> bool {
        self.exceeds(1)
    }

    /// Checks that the caller may begin a call. Half of its memory is reserved for calls in progress, and for keep-alives.
    pub(crate) fn may_call(&self, traffic: Traffic) -> Result<(), Refused> {
        if self.exceeds(if traffic == Traffic::KeepAlive { 1 } else { 2 }) {
            return Err(self.over_limit(RefusalCode::Exhausted, "memory for open calls"));
        }
        Ok(())
    }

    /// Checks that the caller has memory for a message of this size. For an answer `code` is `Unavailable`, because the request
    /// was already carried out.
    pub(crate) fn has_room(&self, bytes: usize, code: RefusalCode) -> Result<(), Refused> {
        if bytes >= CALL_BYTES.0 && self.is_full() {
            return Err(self.over_limit(code, "memory for unfinished requests and unread answers"));
        }
        Ok(())
    }

    /// Charges memory to the caller until the result is dropped.
    pub(crate) fn hold(self: &Arc<Self>, bytes: usize) -> Held {
        let held = Held { guest: Arc::clone(self), bytes: AtomicUsize::new(0) };
        held.resize(bytes);
        held
    }
}

/// Memory that counts for a caller until this is dropped.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) guest: Arc<CallerQuota>,
    bytes: AtomicUsize,
}

impl Held {
    pub(crate) fn resize(&self, bytes: usize) {
        let guest = &self.guest;
        // The difference wraps around when the memory shrinks, and so does the addition.
        let more = bytes.wrapping_sub(self.bytes.swap(bytes, Relaxed));
        guest.accounts[guest.payer()].memory.fetch_add(more, Relaxed);
        guest.all.memory[guest.payer()].fetch_add(more, Relaxed);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.resize(0);
    }
}
