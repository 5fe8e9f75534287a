//! Users, roles and limits. The simulator holds random requests against a model; here are the cases with a name.

use super::*;
use crate::{
    level::{KEYS_LEVEL, USERS_LEVEL},
    limits::{TOKEN_KEY_BYTES, USER_ROLES},
    query::Query,
    state::{Area, ROOT},
    trace::TraceEvent,
};
use pb::{change_users_request::Change, client_request::Body as Ask, new_limits::Of};
use prost::Message as _;
use quorate_proto::etcd::{
    AuthRoleGrantPermissionRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, DeleteRangeRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, Permission,
    PutRequest, RangeRequest, TxnRequest, UNBOUNDED, permission::Type, prefix_end,
};

const DENIED: Option<RefusalCode> = Some(RefusalCode::Denied);
const HASH: &str = "$argon2id$secret";

pub(in crate::state) fn caller(user: &str) -> pb::Caller {
    pb::Caller { user: user.into(), address: "10.0.0.1".into(), ..Default::default() }
}

fn password(user: &str) -> pb::Password {
    pb::Password { user: user.into(), hash: HASH.into() }
}

fn register() -> Command {
    let request =
        pb::RegisterExecutorRequest { address: "a:1".into(), slots: 1, incarnation: 7, ..Default::default() };
    Command::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 }
}

impl World {
    /// Each user has a role of its name. The session is that of ann.
    pub(in crate::state) fn with_users() -> Self {
        Self::new().add_users()
    }

    /// The same, in a world that has other things already.
    pub(in crate::state) fn add_users(self) -> Self {
        let mut world = self;
        world.internal(Command::SetLevel { level: USERS_LEVEL });
        for name in [ROOT, "ann", "bob"] {
            let grant = Change::GrantRole(AuthUserGrantRoleRequest { user: name.into(), role: name.into() });
            assert_eq!(
                [Change::AddUser(password(name)), Change::AddRole(name.into()), grant]
                    .map(|it| world.administer(it)),
                [None; 3]
            );
        }
        assert_eq!(world.administer(Change::Enable(vec![b'#'; TOKEN_KEY_BYTES].into())), None);
        world.open_as("ann");
        world
    }

    pub(in crate::state) fn by(&mut self, caller: pb::Caller, command: Command) -> Applied {
        self.client(Command::As { caller: caller.into(), command: command.into() })
    }

    pub(in crate::state) fn open_as(&mut self, user: &str) -> Option<RefusalCode> {
        let opened = self.by(caller(user), Command::OpenSession { ttl_ms: 60_000 });
        self.session = *self.opened.last().unwrap();
        code(&opened)
    }

    fn administer(&mut self, change: Change) -> Option<RefusalCode> {
        code(&self.by(caller(ROOT), Command::Users { change: change.into() }))
    }

    pub(in crate::state) fn permit(&mut self, role: &str, mode: Type, prefix: impl Into<Bytes>) {
        let key: Bytes = prefix.into();
        let perm = Some(Permission { perm_type: mode.into(), range_end: prefix_end(&key), key });
        assert_eq!(
            self.administer(Change::Grant(AuthRoleGrantPermissionRequest { name: role.into(), perm })),
            None
        );
    }

    fn keys_as(&mut self, user: &str, call: impl Into<pb::KeysRequest>) -> Option<RefusalCode> {
        code(&self.by(caller(user), Command::Keys { request: Box::new(call.into()), once: false }))
    }

    pub(in crate::state) fn may(&self, user: &str, request: impl Into<Ask>) -> bool {
        self.state.may_ask(&caller(user), &request.into()).is_ok()
    }

    fn limit(&mut self, of: Of, limits: pb::Limits) {
        assert_eq!(
            self.administer(Change::Limit(pb::NewLimits { of: Some(of), limits: Some(limits) })),
            None
        );
    }
}

#[test]
fn a_nested_transaction_needs_the_rights_to_both_its_branches() {
    let mut world = World::with_users();
    world.permit("ann", Type::Readwrite, "a");
    let nested = |key| {
        TxnRequest::of(TxnRequest { failure: vec![PutRequest::of(key, "v").into()], ..Default::default() })
    };
    assert_eq!([nested("a"), nested("b")].map(|it| world.keys_as("ann", it)), [None, DENIED]);
}

#[test]
fn a_previous_value_needs_the_right_to_read() {
    let mut world = World::with_users();
    world.permit("ann", Type::Write, "a");
    for (prev_kv, verdict) in [(false, None), (true, DENIED)] {
        assert_eq!(
            world.keys_as("ann", TxnRequest::of(PutRequest { prev_kv, ..PutRequest::of("a", "v") })),
            verdict
        );
        assert_eq!(
            world.keys_as(
                "ann",
                TxnRequest::of(DeleteRangeRequest { prev_kv, ..DeleteRangeRequest::of("a") })
            ),
            verdict
        );
    }
}

#[test]
fn a_lease_is_used_and_shown_only_with_the_rights_to_its_keys() {
    let mut world = World::with_users();
    let leased = |key| TxnRequest::of(PutRequest { lease: 1, ..PutRequest::of(key, "v") });
    let shown = |keys| pb::KeysRequest::from(LeaseTimeToLiveRequest { id: 1, keys });
    world.permit("ann", Type::Readwrite, "a");
    assert_eq!(
        [world.keys_as("ann", LeaseGrantRequest { id: 1, ttl: 60 }), world.keys_as("ann", leased("a"))],
        [None; 2]
    );
    assert!(world.may("ann", shown(true)));
    assert_eq!(world.keys_as(ROOT, leased("b")), None);
    let calls: [pb::KeysRequest; 3] =
        [leased("a2").into(), LeaseKeepAliveRequest { id: 1 }.into(), LeaseRevokeRequest { id: 1 }.into()];
    assert_eq!(calls.map(|it| world.keys_as("ann", it)), [DENIED; 3]);
    assert!(world.may("ann", shown(false)) && !world.may("ann", shown(true)));
}

#[test]
fn a_change_is_decided_by_the_rights_at_its_entry() {
    let mut world = World::with_users();
    world.permit("ann", Type::Write, "a");
    let token = pb::Caller { password_since: world.index, ..caller("ann") };
    assert_eq!(code(&world.by(token.clone(), put("a", "1"))), None);
    world.administer(Change::SetPassword(password("ann")));
    assert_eq!(code(&world.by(token, put("a", "2"))), Some(RefusalCode::Unauthenticated));
    assert_eq!(
        code(&world.client(put("a", "3"))),
        Some(RefusalCode::Unauthenticated),
        "it was proposed without a caller"
    );
    world.administer(Change::DeleteRole("ann".into()));
    assert_eq!(code(&world.by(caller("ann"), put("a", "4"))), DENIED);
}

#[test]
fn the_right_to_all_keys_is_none_to_jobs_or_records() {
    let mut world = World::with_users();
    world.permit("ann", Type::Readwrite, "");
    world.permit("ann", Type::Readwrite, "/");
    world.permit("bob", Type::Read, Area::Jobs.key("web"));
    let job = |id: &str| pb::GetJobRequest { id: id.into(), ..Default::default() };
    assert!(
        !world.may("ann", job("web"))
            && !world.may("ann", pb::GetRequest { key: Area::Jobs.key("web"), stale: false })
    );
    assert!(world.may("bob", job("web-1")) && !world.may("bob", job("db")));
    assert!(!world.may("ann", pb::ListJobsRequest::default()));
}

#[test]
fn pages_of_a_list_name_only_what_their_caller_may_read() {
    let mut world = World::with_users();
    for name in ["a", "db", "other", "web-1", "web-2", "zoo"] {
        let specification = pb::JobSpecification { tasks: 1, ..Default::default() };
        world.by(caller(ROOT), Command::SubmitJob { id: Some(id(name)), specification });
        world.by(caller(ROOT), put(name, "v"));
    }
    for prefix in ["db", "web"] {
        world.permit("bob", Type::Read, Area::Jobs.key(prefix));
        world.permit("bob", Type::Read, prefix);
    }
    let ask = |body| {
        world.state.query_as(&caller("bob"), Query::from_v1(Some(&body)), world.state.time()).reply.body
    };

    for (after, next) in [("", "db"), ("db", "web-1"), ("web-1", "")] {
        let request = pb::ListJobsRequest { after: after.into(), limit: 1, ..Default::default() };
        let Some(Body::ListJobs(page)) = ask(request.into()) else { panic!("it is refused") };
        assert_eq!((page.jobs.len(), page.next.as_str()), (1, next));
    }
    let Some(Body::List(keys)) = ask(pb::ListRequest::default().into()) else { panic!("it is refused") };
    assert_eq!(Vec::from_iter(keys.items.iter().map(|it| &it.key)), ["db", "web-1", "web-2"]);
}

#[test]
fn no_read_reaches_a_hash_or_the_key_for_tokens() {
    let world = World::with_users();
    for key in ["/_frame/", "/_frame/~", "/_frame/~access", "/_frame/~users/ann"].map(Bytes::from) {
        let range = |range_end| {
            pb::KeysRequest::from(TxnRequest::of(RangeRequest {
                key: key.clone(),
                range_end,
                ..Default::default()
            }))
        };
        let list = |prefix, after| pb::ListRequest { prefix, after, ..Default::default() }.into();
        let reads: [Ask; 6] = [
            pb::GetRequest { key: key.clone(), stale: true }.into(),
            list(key.clone(), Bytes::new()),
            list("/_frame/".into(), key.clone()),
            range(Bytes::new()).into(),
            range(UNBOUNDED).into(),
            range(prefix_end(&key)).into(),
        ];
        let answers = reads
            .map(|read| world.state.query(&pb::ClientRequest { body: Some(read) }).encode_to_vec())
            .concat();
        let said = format!("{} {:?}", answers.escape_ascii(), world.state.access().list(&caller(ROOT)));
        assert!(
            !said.contains(HASH)
                && !said.contains("####")
                && (key != "/_frame/" || said.contains("roles/ann")),
            "{said}"
        );
    }
}

#[test]
fn an_executor_is_only_its_own_users() {
    let mut world = World::with_users();
    for role in ["ann", "bob"] {
        world.permit(role, Type::Write, Area::Agents.key(""));
    }
    assert_eq!(code(&world.by(caller("ann"), register())), None);
    let beat = || pb::HeartbeatRequest { executor: 1, ..Default::default() };
    assert!(world.may("ann", beat()) && !world.may("bob", beat()));
    world.open_as("bob");
    let leave = Command::DeregisterExecutor { executor: ExecutorId(1), incarnation: Incarnation(7) };
    assert_eq!(code(&world.by(caller("bob"), leave)), DENIED);
}

#[test]
fn sessions_and_executors_are_limited_for_users_and_addresses_until_they_end() {
    let mut world = World::with_users();
    let full = Some(RefusalCode::Exhausted);
    world.permit("ann", Type::Write, Area::Agents.key(""));
    world.limit(Of::EachUser(true), pb::Limits { sessions: 2, executors: 1, ..Default::default() });
    assert_eq!([(); 2].map(|()| code(&world.by(caller("ann"), register()))), [None, full]);
    world.expire(ExecutorId(1));
    assert_eq!(code(&world.by(caller("ann"), register())), None);
    assert_eq!(["ann", "ann", "bob"].map(|user| world.open_as(user)), [None, full, None]);
    world.internal(Command::CloseSession { session: world.opened[1] });
    assert_eq!(world.open_as("ann"), None);
    world.limit(Of::EachAddress(true), pb::Limits { sessions: 3, ..Default::default() });
    assert_eq!(["bob", ROOT].map(|user| world.open_as(user)), [full, None]);
}

#[test]
fn nobody_locks_root_out_or_loses_users_to_a_lower_level() {
    let mut world = World::with_users();
    let revoke = Change::RevokeRole(AuthUserRevokeRoleRequest { name: ROOT.into(), role: ROOT.into() });
    for change in [Change::DeleteUser(ROOT.into()), Change::DeleteRole(ROOT.into()), revoke] {
        assert!(world.administer(change).is_some());
    }
    assert_eq!(
        code(&world.by(caller(ROOT), Command::HoldLevel { most: KEYS_LEVEL })),
        Some(RefusalCode::Precondition)
    );
    world.administer(Change::Disable(true));
    for name in [ROOT, "ann", "bob"] {
        assert_eq!(
            [Change::DeleteUser(name.into()), Change::DeleteRole(name.into())].map(|it| world.administer(it)),
            [None; 2]
        );
    }
    assert!(world.administer(Change::Enable(vec![0; TOKEN_KEY_BYTES].into())).is_some());
    assert_eq!(code(&world.client(Command::HoldLevel { most: KEYS_LEVEL })), None);
    let lowered = world.internal(Command::SetLevel { level: KEYS_LEVEL });
    assert!(lowered.touched.iter().any(|it| matches!(it, crate::state::RecordKey::Owner(_))));
    assert_eq!(*world.state.access(), crate::state::Access::default());
}

#[test]
fn a_user_has_only_so_many_roles() {
    let mut world = World::with_users();
    let refused = (1..).find(|number: &usize| {
        world.administer(Change::AddRole(number.to_string()));
        world
            .administer(Change::GrantRole(AuthUserGrantRoleRequest {
                user: "ann".into(),
                role: number.to_string(),
            }))
            .is_some()
    });
    assert_eq!(refused, Some(USER_ROLES));
}

#[test]
fn the_audit_log_has_keys_on_demand_and_never_their_values() {
    let mut world = World::with_users();
    assert_eq!(world.by(caller(ROOT), put("a", "v")).trace, []);
    world.administer(Change::AuditKeys(true));
    let trace = world.by(caller("ann"), put("a\nb", "secret")).trace;
    let index = Index(world.index);
    let action = r"put 'a\nb'".to_owned();
    assert_eq!(trace, [TraceEvent::Audit { index, caller: caller("ann").into(), action, refused: DENIED }]);
}

#[test]
fn a_job_gets_only_what_its_user_may_have() {
    let secrets = vec![pb::Secret { key: "db/password".into(), ..Default::default() }];
    let placement = Some(pb::PlacementRules { project: "shop".into(), ..Default::default() });
    for (options, right) in [
        (pb::JobOptions { secrets, ..Default::default() }, "db/".into()),
        (pb::JobOptions { placement, ..Default::default() }, "/_frame/projects/shop".into()),
        (pb::JobOptions { after: vec!["db".into()], ..Default::default() }, Area::Jobs.key("db")),
    ] {
        let mut world = World::with_users();
        world.permit("ann", Type::Write, Area::Jobs.key("web"));
        let specification =
            Some(pb::JobSpecification { options: Some(options.into()), ..Default::default() });
        let request = pb::ApplyJobRequest { id: "web".into(), specification, ..Default::default() };
        let asked = pb::ClientRequest { body: Some(request.clone().into()) };
        assert_eq!(code(&world.by(caller("ann"), Command::Jobs { request: asked.into() })), DENIED);
        world.permit("ann", Type::Read, right);
        assert!(world.may("ann", request));
    }
}
