//! Decides what to do after a failed try. Pure: uses no clock and no connection.

use super::ClientError;
use crate::{errors::refusal_of, rt::Duration};
use quorate_base::random::Rng;
use quorate_proto::v1::{Refusal, RefusalCode};
use std::collections::BTreeMap;
use tonic::{Code, Status};

/// The first wait between two tries.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// The longest wait between two tries.
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The longest wait while a node answers that it knows no leader: there will be one soon, and asking is cheap.
const BACKOFF_LEADER_MAX: Duration = Duration::from_millis(60);
/// The number of tries with that short wait. An election that takes longer has a problem.
const LEADER_TRIES: u32 = 24;
/// How often a request is tried while the cluster refuses it because a limit is reached.
const EXHAUSTED_TRIES: u32 = 4;

/// How one try ended.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A master refused.
    Refused(Refusal),
    /// A gRPC status came, from a node or from the transport.
    Status(Status),
    /// A gRPC status came before the request was sent.
    NotSent(Status),
    /// Nothing came in time.
    NoAnswer,
}

impl Failure {
    /// The refusal of a master that has not accepted the login, and so has not let the stream begin.
    pub(crate) fn refused_login(&self) -> Option<Refusal> {
        let (Self::Status(status) | Self::NotSent(status)) = self else { return None };
        refusal_of(status).filter(|refused| refused.code() == RefusalCode::Unauthenticated)
    }
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Give up.
    Fail(ClientError),
    /// Try again at another endpoint.
    Rotate { after: Duration },
    /// Try again at the same endpoint.
    Again { after: Duration },
    /// Try again at the leader that was named.
    Leader { leader: u64, after: Duration },
    /// The session has expired, and no try can have been applied: try again in a new session.
    NewSession,
}

/// The tries of one request.
#[derive(Debug)]
pub(crate) struct Retry {
    endpoints: usize,
    failures: u32,
    /// Tries that were repeated because a limit was reached.
    exhausted: u32,
    /// Tries whose certificate or login was refused.
    shut_out: usize,
    /// Whether the request is a change: then an unknown outcome must be reported.
    changes: bool,
    /// Whether a try may have been applied although no answer said so.
    uncertain: bool,
    /// The refusal of the last node that answered; `None` after a try without an answer.
    answered: Option<RefusalCode>,
    /// The last outcome at each endpoint: the refusal, or why there was no answer.
    said: BTreeMap<String, Result<String, String>>,
    /// How the last try failed, as text for the error.
    last: String,
    rng: Rng,
}

impl Retry {
    /// `endpoints`: how many endpoints the client knows.
    pub(crate) fn new(endpoints: usize, seed: u64) -> Self {
        let rng = Rng::new(seed, 1);
        let said = BTreeMap::new();
        let last = "no try was made".to_owned();
        Self {
            endpoints,
            failures: 0,
            exhausted: 0,
            shut_out: 0,
            changes: false,
            uncertain: false,
            answered: None,
            said,
            last,
            rng,
        }
    }

    /// Marks the request as one that changes something.
    pub(crate) fn of_a_change(self) -> Self {
        Self { changes: true, ..self }
    }

    /// Records one more failed try, and decides what follows.
    pub(crate) fn judge(&mut self, endpoint: &str, failure: &Failure) -> Verdict {
        let verdict = self.judged(endpoint, failure);

        // The last try has only what is left of the time, so its silence says less than the answer before it.
        if let (Failure::NoAnswer, Some(Ok(earlier))) = (failure, self.said.get(endpoint)) {
            self.last = format!("{}; before that it answered: {earlier}", self.last);
            return verdict;
        }

        let last = self.last.clone();
        let said = if self.answered.is_some() { Ok(last) } else { Err(last) };
        self.said.insert(endpoint.to_owned(), said);
        verdict
    }

    fn judged(&mut self, endpoint: &str, failure: &Failure) -> Verdict {
        let (status, sent) = match failure {
            Failure::Refused(refused) => return self.judge_refusal(refused.clone(), true),
            Failure::Status(status) => (status, true),
            Failure::NotSent(status) => (status, false),
            Failure::NoAnswer => {
                self.uncertain = true;
                self.answered = None;
                self.last = format!("{endpoint} did not answer in time");
                return Verdict::Rotate { after: self.backoff(true) };
            }
        };

        match refusal_of(status) {
            Some(refused) => self.judge_refusal(refused, sent),
            None => self.judge_status(endpoint, status, sent),
        }
    }

    fn judge_refusal(&mut self, refused: Refusal, sent: bool) -> Verdict {
        let code = refused.code();
        self.answered = Some(code);
        self.last.clone_from(&refused.message);

        match code {
            RefusalCode::Unavailable => {
                self.uncertain |= sent;
                // The first refusal that names a leader is followed at once: that leader is already there.
                let first = self.failures == 0 && refused.leader != 0;
                let backoff = self.backoff(false);
                let after = if first { Duration::ZERO } else { backoff };
                match refused.leader {
                    0 => Verdict::Rotate { after },
                    leader => Verdict::Leader { leader, after },
                }
            }
            RefusalCode::Exhausted if self.exhausted + 1 < EXHAUSTED_TRIES => {
                self.exhausted += 1;
                Verdict::Again { after: self.backoff(false) }
            }
            // One more try: the stream may have begun before the user existed, or the master may be behind.
            RefusalCode::Unauthenticated if self.shut_out == 0 => {
                self.shut_out += 1;
                Verdict::Rotate { after: Duration::ZERO }
            }
            // The refusal shows that this try was not applied, but an earlier one may have been.
            RefusalCode::Unauthenticated | RefusalCode::Denied if self.changes && self.uncertain => {
                Verdict::Fail(self.give_up())
            }
            RefusalCode::Exhausted if self.uncertain => Verdict::Fail(self.give_up()),
            RefusalCode::SessionExpired if self.uncertain => Verdict::Fail(ClientError::SessionExpired),
            RefusalCode::SessionExpired => Verdict::NewSession,
            RefusalCode::Exhausted
            | RefusalCode::Invalid
            | RefusalCode::NotFound
            | RefusalCode::AlreadyExists
            | RefusalCode::Precondition
            | RefusalCode::Stale
            | RefusalCode::Unauthenticated
            | RefusalCode::Denied
            | RefusalCode::Unspecified => {
                Verdict::Fail(ClientError::Refused { code, message: refused.message })
            }
        }
    }

    /// Judges a status that does not come from a node's own code, most often a broken connection.
    fn judge_status(&mut self, endpoint: &str, status: &Status, sent: bool) -> Verdict {
        let code = match status.code() {
            Code::InvalidArgument => RefusalCode::Invalid,
            Code::OutOfRange => RefusalCode::Exhausted,
            Code::Unimplemented
            | Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::Unauthenticated => RefusalCode::Precondition,
            _ => {
                self.uncertain |= sent;
                self.answered = None;
                self.last = format!("{endpoint}: {}", crate::errors::describe(status));
                if crate::tls::is_refused(status) {
                    self.shut_out += 1;
                    self.answered = Some(RefusalCode::Unauthenticated);
                    // Gives up only if there were as many tries as endpoints, and each failed for a certificate or a login.
                    if self.shut_out >= self.endpoints && self.shut_out > self.failures as usize {
                        return Verdict::Fail(self.give_up());
                    }
                }
                return Verdict::Rotate { after: self.backoff(true) };
            }
        };

        let message = format!("{endpoint} does not take the request: {}", crate::errors::describe(status));
        // The refusal does not show whether an earlier try was applied.
        if self.changes && self.uncertain {
            self.last = message;
            return Verdict::Fail(self.give_up());
        }
        Verdict::Fail(ClientError::Refused { code, message })
    }

    /// The error for the caller when no further try is made.
    pub(crate) fn give_up(&self) -> ClientError {
        let answer = self.said.iter().find_map(|(endpoint, said)| Some((endpoint, said.as_ref().ok()?)));
        let away = self.said.iter().filter_map(|(endpoint, said)| Some((endpoint, said.as_ref().err()?)));
        let away: Vec<_> = away.collect();

        // Names both: a master that answered says what is wrong, and one that did not may be the cause.
        let last = match (answer, away.as_slice()) {
            (Some((endpoint, answer)), [(_, why), ..]) => {
                let away: Vec<_> = away.iter().map(|(endpoint, _)| endpoint.as_str()).collect();
                format!("{endpoint} answers: {answer}; no answer from {} ({why})", away.join(", "))
            }
            _ => self.last.clone(),
        };

        match (self.answered, answer) {
            _ if self.changes && self.uncertain => ClientError::Deadline { last },
            (Some(code), _) => ClientError::Refused { code, message: last },
            (None, Some(_)) => ClientError::Refused { code: RefusalCode::Unavailable, message: last },
            (None, None) => ClientError::Unreachable { endpoints: self.said.keys().cloned().collect(), last },
        }
    }

    /// The wait before the next try. It grows with the tries, with jitter over its upper half, so that clients that
    /// failed together do not return together. While endpoints do not answer, the first round through them has no wait.
    fn backoff(&mut self, away: bool) -> Duration {
        self.failures += 1;
        let round = usize::try_from(self.failures).unwrap_or(usize::MAX);
        if away && round < self.endpoints {
            return Duration::ZERO;
        }

        let limit = match self.answered {
            Some(RefusalCode::Unavailable) if self.failures <= LEADER_TRIES => BACKOFF_LEADER_MAX,
            _ => BACKOFF_MAX,
        };
        let full = BACKOFF_MIN.saturating_mul(1 << self.failures.min(6)).min(limit);
        let full = u64::try_from(full.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.rng.range(full / 2, full))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::errors::{refusal, status_of};

    fn refused(code: RefusalCode) -> Failure {
        Failure::Status(status_of(&refusal(code, "why")))
    }

    fn broken() -> Failure {
        Failure::Status(Status::unavailable("connection reset"))
    }

    #[test]
    fn final_refusals_are_not_retried() {
        use RefusalCode::{AlreadyExists, Invalid, NotFound, Precondition, Stale};
        for code in [Invalid, NotFound, AlreadyExists, Precondition, Stale] {
            let verdict = Retry::new(3, 1).judge("a:1", &refused(code));
            assert_eq!(verdict, Verdict::Fail(ClientError::Refused { code, message: "why".into() }));
        }
    }

    #[test]
    fn the_first_round_does_not_wait_and_later_ones_do_up_to_a_cap() {
        let mut retry = Retry::new(3, 1);
        let waits: Vec<Duration> = (0..20)
            .map(|_| match retry.judge("a:1", &broken()) {
                Verdict::Rotate { after } => after,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(waits[..2], [Duration::ZERO; 2]);
        assert!(waits[2..].iter().all(|wait| *wait >= BACKOFF_MIN && *wait <= BACKOFF_MAX), "{waits:?}");
        assert!(waits[19] >= BACKOFF_MAX / 2);
    }

    #[test]
    fn a_last_try_that_is_cut_short_does_not_hide_the_answer_before_it() {
        let mut retry = Retry::new(1, 1);
        retry.judge("a:1", &refused(RefusalCode::Unavailable));
        retry.judge("a:1", &Failure::NoAnswer);
        assert_eq!(retry.give_up().to_string(), "a:1 did not answer in time; before that it answered: why");
    }

    #[test]
    fn a_named_leader_is_asked_next() {
        let mut named = refusal(RefusalCode::Unavailable, "not the leader");
        named.leader = 2;
        let verdict = Retry::new(3, 1).judge("a:1", &Failure::Status(status_of(&named)));
        assert!(matches!(verdict, Verdict::Leader { leader: 2, .. }), "{verdict:?}");
    }

    #[test]
    fn the_first_leader_that_is_named_is_asked_at_once_and_the_next_ones_soon() {
        let mut named = refusal(RefusalCode::Unavailable, "not the leader");
        named.leader = 2;
        let mut retry = Retry::new(3, 1);
        let mut waits = Vec::new();
        for _ in 0..LEADER_TRIES {
            match retry.judge("a:1", &Failure::Status(status_of(&named))) {
                Verdict::Leader { after, .. } => waits.push(after),
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(waits[0], Duration::ZERO);
        let soon = |wait: &Duration| *wait >= BACKOFF_MIN / 2 && *wait <= BACKOFF_LEADER_MAX;
        assert!(waits[1..].iter().all(soon), "{waits:?}");
    }

    #[test]
    fn an_expired_session_is_opened_again_only_if_nothing_can_have_been_applied() {
        let expired = refused(RefusalCode::SessionExpired);
        assert_eq!(Retry::new(3, 1).judge("a:1", &expired), Verdict::NewSession);
        for doubt in [broken(), Failure::NoAnswer, refused(RefusalCode::Unavailable)] {
            let mut retry = Retry::new(3, 1);
            retry.judge("a:1", &doubt);
            assert_eq!(retry.judge("b:2", &expired), Verdict::Fail(ClientError::SessionExpired), "{doubt:?}");
        }
        let mut retry = Retry::new(3, 1);
        retry.judge("a:1", &refused(RefusalCode::Exhausted));
        assert_eq!(retry.judge("a:1", &expired), Verdict::NewSession, "what is refused is not applied");
    }

    #[test]
    fn a_request_over_a_limit_is_retried_only_a_few_times() {
        let mut retry = Retry::new(3, 1);
        for _ in 1..EXHAUSTED_TRIES {
            let verdict = retry.judge("a:1", &refused(RefusalCode::Exhausted));
            assert!(matches!(verdict, Verdict::Again { .. }), "{verdict:?}");
        }
        let verdict = retry.judge("a:1", &refused(RefusalCode::Exhausted));
        assert!(matches!(verdict, Verdict::Fail(ClientError::Refused { .. })), "{verdict:?}");
    }

    #[test]
    fn a_refusal_after_a_try_in_doubt_leaves_the_change_in_doubt() {
        for doubt in [broken(), Failure::NoAnswer, refused(RefusalCode::Unavailable)] {
            let mut retry = Retry::new(3, 1).of_a_change();
            retry.judge("a:1", &doubt);
            for _ in 1..EXHAUSTED_TRIES {
                let verdict = retry.judge("b:2", &refused(RefusalCode::Exhausted));
                assert!(matches!(verdict, Verdict::Again { .. }), "{verdict:?}");
                assert!(matches!(retry.give_up(), ClientError::Deadline { .. }), "{doubt:?}");
            }
            let verdict = retry.judge("b:2", &refused(RefusalCode::Exhausted));
            let open =
                matches!(&verdict, Verdict::Fail(ClientError::Deadline { last }) if last.contains("why"));
            assert!(open, "{doubt:?}: {verdict:?}");
        }
    }

    #[test]
    fn the_error_at_the_deadline_tells_unreachable_in_doubt_and_refused_apart() {
        let mut retry = Retry::new(2, 1);
        retry.judge("a:1", &broken());
        retry.judge("b:2", &broken());
        let error = retry.give_up();
        assert!(
            matches!(&error, ClientError::Unreachable { endpoints, .. } if endpoints.len() == 2),
            "{error:?}"
        );
        retry.judge("a:1", &Failure::NoAnswer);
        assert!(matches!(retry.give_up(), ClientError::Unreachable { .. }), "a read may be asked again");
        let mut change = Retry::new(2, 1).of_a_change();
        change.judge("a:1", &Failure::NoAnswer);
        assert!(matches!(change.give_up(), ClientError::Deadline { .. }));
        retry.judge("b:2", &refused(RefusalCode::Unavailable));
        let error = retry.give_up();
        assert!(matches!(error, ClientError::Refused { code: RefusalCode::Unavailable, .. }), "{error:?}");
        assert!(error.is_unreachable() && error.retryable());
    }

    #[test]
    fn the_error_names_the_masters_that_did_not_answer() {
        let mut retry = Retry::new(3, 1);
        let alone = refusal(RefusalCode::Unavailable, "not heard of: nodes 2, 3");
        for _ in 0..2 {
            retry.judge("a:1", &Failure::Refused(alone.clone()));
            retry.judge("b:2", &broken());
            retry.judge("c:3", &Failure::NoAnswer);
        }
        let error = retry.give_up();
        assert!(matches!(error, ClientError::Refused { code: RefusalCode::Unavailable, .. }), "{error:?}");
        let text = error.to_string();
        assert!(text.starts_with("a:1 answers: not heard of: nodes 2, 3; no answer from b:2, c:3"), "{text}");
        assert!(error.is_unreachable(), "exit codes stay");
    }

    #[test]
    fn a_change_that_was_sent_once_stays_in_doubt() {
        let not_sent = || Failure::NotSent(Status::unavailable("connection refused"));
        let mut retry = Retry::new(1, 1).of_a_change();
        retry.judge("a:1", &not_sent());
        assert!(matches!(retry.give_up(), ClientError::Unreachable { .. }), "nobody can have applied it");
        assert_eq!(retry.judge("a:1", &refused(RefusalCode::SessionExpired)), Verdict::NewSession);
        for doubt in [broken(), Failure::NoAnswer, refused(RefusalCode::Unavailable)] {
            let mut retry = Retry::new(1, 1).of_a_change();
            retry.judge("a:1", &doubt);
            for later in [not_sent(), refused(RefusalCode::Unavailable)] {
                retry.judge("a:1", &later);
                assert!(matches!(retry.give_up(), ClientError::Deadline { .. }), "{doubt:?}, then {later:?}");
            }
            let stranger = Failure::Status(Status::unimplemented("another port"));
            let verdict = retry.judge("b:2", &stranger);
            assert!(matches!(verdict, Verdict::Fail(ClientError::Deadline { .. })), "{verdict:?}");
        }
    }

    #[test]
    fn a_transport_that_refuses_the_request_is_final() {
        let large = Failure::Status(Status::out_of_range("message too large"));
        let verdict = Retry::new(1, 1).judge("a:1", &large);
        assert!(matches!(verdict, Verdict::Fail(ClientError::Refused { code: RefusalCode::Exhausted, .. })));
    }
}
