//! Chooses the master to ask: the leader if it was named, otherwise the one that answered last, or the next in the list.

use super::ClientError;
use std::collections::{BTreeMap, VecDeque};

/// The masters that a client knows.
#[derive(Debug)]
pub(crate) struct Endpoints {
    /// The endpoints as they were given.
    list: Vec<String>,
    /// The index of the endpoint in use.
    current: usize,
    /// A leader that a node named; used until it fails.
    preferred: Option<String>,
    /// Client addresses of the members, as a node named them.
    members: BTreeMap<u64, String>,
    /// Members that were not given, in the order in which they are tried.
    spare: VecDeque<String>,
    /// The leader that was last named, and how often it has failed.
    named: Option<(String, u32)>,
    /// The random number that has chosen the first endpoint.
    start: usize,
    /// Whether any master that answers is as good as the leader.
    stays: bool,
    /// The master that has refused the last request, if the client has stayed with it nevertheless.
    excused: Option<String>,
}

impl Endpoints {
    /// Takes `host:port`, with or without `http://`. `start` chooses the endpoint that is asked first.
    pub(crate) fn new(endpoints: &[String], start: u64) -> Result<Self, ClientError> {
        let list = endpoints.iter().map(|endpoint| parse(endpoint)).collect::<Result<Vec<_>, _>>()?;
        let start = usize::try_from(start).unwrap_or_default();
        let Some(current) = start.checked_rem(list.len()) else {
            let why = "is missing: name at least one host:port".to_owned();
            return Err(ClientError::BadEndpoint { endpoint: String::new(), why });
        };

        Ok(Self {
            list,
            current,
            preferred: None,
            members: BTreeMap::new(),
            spare: VecDeque::new(),
            named: None,
            start,
            stays: false,
            excused: None,
        })
    }

    /// From now on, keeps a master for as long as it answers, even if it does not lead.
    pub(crate) const fn stay(&mut self) {
        self.stays = true;
    }

    pub(crate) const fn stays(&self) -> bool {
        self.stays
    }

    /// Whether another endpoint is as good as the one in use.
    pub(crate) const fn has_alternatives(&self) -> bool {
        self.stays && self.list.len() > 1
    }

    /// The first endpoint of a client that stays, if it has had to leave that one.
    pub(crate) fn left_home(&self) -> Option<String> {
        let home = &self.list[self.start % self.list.len()];
        (self.stays && *home != self.pick()).then(|| home.clone())
    }

    /// Goes back to the first endpoint.
    pub(crate) fn return_home(&mut self) {
        self.current = self.start % self.list.len();
        self.preferred = None;
    }

    /// Notes that a master has served a request.
    pub(crate) fn served(&mut self) {
        self.excused = None;
    }

    /// Notes that a master is unavailable, and returns whether to leave it. A client that stays excuses one refusal,
    /// because an election makes all masters refuse for a moment.
    pub(crate) fn leaves_after_refusal(&mut self, endpoint: &str) -> bool {
        let is_first = self.excused.take().is_none_or(|excused| excused != endpoint);
        self.excused = (self.stays && is_first).then(|| endpoint.to_owned());
        self.excused.is_none()
    }

    /// The endpoint to ask now.
    pub(crate) fn pick(&self) -> String {
        let listed = self.list.get(self.current).cloned();
        self.preferred.clone().or(listed).unwrap_or_default()
    }

    /// All known endpoints, the one to ask now first.
    pub(crate) fn in_turn(&self) -> Vec<String> {
        let (before, after) = self.list.split_at(self.current);
        let listed = after.iter().chain(before).filter(|listed| Some(*listed) != self.preferred.as_ref());
        self.preferred.iter().chain(listed).cloned().collect()
    }

    /// How many endpoints were given.
    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    /// The endpoints that were given.
    pub(crate) fn list(&self) -> &[String] {
        &self.list
    }

    pub(crate) const fn members(&self) -> &BTreeMap<u64, String> {
        &self.members
    }

    /// Moves on to the next endpoint, unless another request already did.
    pub(crate) fn failed(&mut self, endpoint: &str) {
        if self.preferred.take_if(|preferred| preferred == endpoint).is_some() {
            self.leader_failed(endpoint);
        }

        // Also while a leader is preferred: this very endpoint may have named it, and is not to be asked next.
        if self.list[self.current] == endpoint {
            self.advance();
        }
    }

    /// A master that was removed names the same leader for ever, wherever that is by now. So it is left after the second time.
    fn leader_failed(&mut self, endpoint: &str) {
        let Some((_, failures)) = self.named.as_mut().filter(|(named, _)| named == endpoint) else { return };
        *failures += 1;
        if *failures > 1 {
            self.named = None;
            self.advance();
        }
    }

    fn advance(&mut self) {
        // Half of the clients that stay go backwards, so that those of a failed master do not all move to the same one.
        let count = self.list.len();
        let step = if self.stays && self.start / count % 2 == 1 { count - 1 } else { 1 };
        self.current = (self.current + step) % count;

        // One spare member in each round, no more: behind a load balancer, the members' own addresses may lead nowhere.
        if self.current == 0 && !self.spare.is_empty() && self.preferred.is_none() {
            self.preferred = self.spare.front().cloned();
            self.spare.rotate_left(1);
        }
    }

    /// Takes the members' client addresses, to fall back on when all endpoints have failed.
    pub(crate) fn fall_back_on(&mut self, members: impl Iterator<Item = (u64, String)>) {
        self.learn(members);
        self.spare = self.members.values().filter(|address| !self.list.contains(address)).cloned().collect();
    }

    /// Prefers the leader that a node named. Returns false if the leader's address is not known.
    pub(crate) fn hint(&mut self, leader: u64) -> bool {
        let address = self.members.get(&leader).cloned();
        let known = address.is_some();
        if self.named.as_ref().map(|(named, _)| named) != address.as_ref() {
            self.named = address.clone().map(|address| (address, 0));
        }

        self.preferred = address.or_else(|| self.preferred.take());
        known
    }

    /// Prefers the leader's address that a node named, but only if it is one of the endpoints that were given.
    pub(crate) fn leads(&mut self, address: &str) {
        if !self.stays && self.list.iter().any(|listed| listed == address) {
            self.preferred = Some(address.to_owned());
        }
    }

    /// Takes the members' client addresses that a node named.
    pub(crate) fn learn(&mut self, members: impl Iterator<Item = (u64, String)>) {
        self.members = members.filter(|(_, address)| parse(address).is_ok()).collect();
    }
}

/// The `host:port` of an endpoint.
pub(crate) fn parse(endpoint: &str) -> Result<String, ClientError> {
    let bad = |why: &str| ClientError::BadEndpoint { endpoint: endpoint.to_owned(), why: why.to_owned() };
    if endpoint.starts_with("https://") {
        return Err(bad("asks for TLS, which needs the certificate of the masters' authority"));
    }

    let rest = endpoint.trim().strip_prefix("http://").unwrap_or(endpoint.trim()).trim_end_matches('/');
    let (host, port) = rest.rsplit_once(':').ok_or_else(|| bad("has no port: use host:port"))?;
    if host.is_empty() || host.contains(['/', ' ', '@']) {
        return Err(bad("has no host: use host:port"));
    }

    match port.parse::<u16>() {
        Ok(port) if port > 0 => Ok(rest.to_owned()),
        _ => Err(bad("has no port of 1 to 65535: use host:port")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_tried_in_turn_between_the_rounds_of_the_endpoints() {
        let mut endpoints = Endpoints::new(&["a:1".to_owned()], 0).unwrap();
        endpoints.fall_back_on((1..).zip(["a:1", "b:1", "c:1"].map(str::to_owned)));

        let tried = [(); 6].map(|()| {
            let picked = endpoints.pick();
            endpoints.failed(&picked);
            picked
        });
        assert_eq!(tried, ["a:1", "b:1", "a:1", "c:1", "a:1", "b:1"]);
    }

    fn three() -> Endpoints {
        Endpoints::new(&["a:1".into(), "http://b:2".into(), "c:3/".into()], 0).unwrap()
    }

    #[test]
    fn failed_endpoints_are_replaced_in_turn() {
        let mut endpoints = three();
        let mut seen = Vec::new();
        for _ in 0..4 {
            let endpoint = endpoints.pick();
            endpoints.failed(&endpoint);
            seen.push(endpoint);
        }
        assert_eq!(seen, ["a:1", "b:2", "c:3", "a:1"]);
    }

    #[test]
    fn simultaneous_failures_switch_the_endpoint_only_once() {
        let mut endpoints = three();
        endpoints.failed("a:1");
        endpoints.failed("a:1");
        assert_eq!(endpoints.pick(), "b:2");
    }

    #[test]
    fn a_named_leader_is_asked_until_it_fails() {
        let mut endpoints = three();
        assert!(!endpoints.hint(3), "no address is known yet");
        assert_eq!(endpoints.pick(), "a:1");
        endpoints.learn([(3, "c:3".into()), (4, "nonsense".into())].into_iter());
        assert!(endpoints.hint(3));
        assert_eq!(endpoints.pick(), "c:3");
        assert_eq!(endpoints.in_turn(), ["c:3", "a:1", "b:2"]);
        assert!(!endpoints.hint(4));
        endpoints.failed("c:3");
        assert_eq!(endpoints.pick(), "a:1");
    }

    #[test]
    fn only_a_client_that_stays_ignores_the_leader() {
        for (stays, expected) in [(false, "c:3"), (true, "a:1")] {
            let mut endpoints = Endpoints { stays, ..three() };
            endpoints.leads("c:3");
            assert_eq!(endpoints.pick(), expected);
        }
    }

    #[test]
    fn a_client_that_stays_leaves_a_master_only_after_two_refusals_in_a_row() {
        assert!(three().leaves_after_refusal("a:1"));

        let mut endpoints = Endpoints { stays: true, ..three() };
        assert!(!endpoints.leaves_after_refusal("a:1"));
        endpoints.served();
        let leaves = ["a:1", "b:2", "b:2", "b:2"].map(|it| endpoints.leaves_after_refusal(it));
        assert_eq!(leaves, [false, false, true, false]);
    }

    #[test]
    fn clients_that_stay_remain_evenly_spread_through_a_failure_and_after_it() {
        let given = ["a:1", "b:1", "c:1"].map(str::to_owned);
        let spread = |clients: &[Endpoints]| {
            given.each_ref().map(|master| clients.iter().filter(|it| it.pick() == *master).count())
        };

        for (failed, expected) in given.iter().zip([[0, 6, 6], [6, 0, 6], [6, 6, 0]]) {
            let client = |start| Endpoints { stays: true, ..Endpoints::new(&given, start).unwrap() };
            let mut clients = Vec::from_iter((0..12).map(client));
            clients.iter_mut().for_each(|it| it.failed(failed));
            assert_eq!(spread(&clients), expected);

            for client in clients.iter_mut().filter(|it| it.left_home().is_some()) {
                assert_ne!(client.pick(), *failed);
                client.return_home();
            }
            assert_eq!(spread(&clients), [4, 4, 4]);
        }
    }

    #[test]
    fn a_bad_endpoint_is_named_with_what_would_be_right() {
        for bad in ["", "a", "a:", "a:0", "a:70000", ":1", "http://a/b:1"] {
            let error = Endpoints::new(&[bad.to_owned()], 0).unwrap_err();
            assert!(
                matches!(&error, ClientError::BadEndpoint { endpoint, .. } if endpoint == bad),
                "{error:?}"
            );
            assert!(error.to_string().contains("host:port"), "{error}");
        }
        assert!(Endpoints::new(&[], 0).is_err());
        assert_eq!(parse("[::1]:80").unwrap(), "[::1]:80");
    }

    #[test]
    fn a_master_that_keeps_naming_a_dead_leader_is_left() {
        let given = ["removed:1", "listed:1", "good:1"].map(str::to_owned);
        for (dead, next) in [("moved:1", "listed:1"), ("listed:1", "good:1")] {
            let mut endpoints = Endpoints::new(&given, 0).unwrap();
            endpoints.learn([(1, dead.to_owned())].into_iter());

            for _ in 0..2 {
                assert_eq!(endpoints.pick(), "removed:1");
                assert!(endpoints.hint(1));
                endpoints.failed(dead);
            }
            assert_eq!(endpoints.pick(), next);
        }
    }

    #[test]
    fn a_master_that_names_a_dead_leader_and_answers_nothing_is_left() {
        let mut endpoints = Endpoints::new(&["removed:1", "good:1", "dead:1"].map(str::to_owned), 0).unwrap();
        endpoints.leads("dead:1");
        endpoints.failed("removed:1");
        endpoints.failed("dead:1");
        assert_eq!(endpoints.pick(), "good:1");
    }
}
