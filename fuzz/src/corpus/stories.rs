//! Stories that between them apply every command: the seeds of `command` and `cluster` that are made of choices.
//!
//! Each word of a story names a request of [`requests`], or a command of masters, and after a colon its variant. A request with
//! `@` is asked by the user `root`, and nobody waits for one with `&`. The words that begin with `+` are what happens around a cluster.
//! `+every-request` stands for each request of `quorate.v2`, as its schema gives it.

use super::{Seed, choice};
use crate::{
    command::CHOSEN,
    machine::{OF_MASTERS, step},
    requests,
};

#[rustfmt::skip]
const STORIES: [(&str, &str); 16] = [
    ("sessions-and-alarms", "put compare-and-set delete list raise-alarm put clear-alarm raise-alarm disarm-alarm open-session:1 \
        close-session:1 open-session hold-level:6 set-level:2 hold-level set-level expire"),
    ("members", "update-member prefer add-member promote:3 remove-member:3 +wait replace-member:1 +wait +replace \
        know-member:1 promote:1 list-members transfer:1"),
    ("joint-change", "&demote-two demote:2 +wait leave-joint refuse-change promote promote:1 demote:1 \
        enroll enroll:1 enroll:2 enroll:6 enroll:7 enroll:3 enroll:4"),
    ("etcd", "import limit-keys grant-lease grant-lease:4 txn:12 txn-once txn-if txn-nested keep-lease keep-lease:1 renew-leases:1 \
        put-batch read-lease revoke-lease:1 compact:3 free-compacted quota-alarm name-member txn renew-early +wait expire-keys compact-keys:6"),
    ("application-and-logins", "start-application call-application query-application call-application:4 +wait fire-timers \
        add-user add-user:1 add-role add-role:1 grant-role grant-role:3 grant:1 revoke:1 set-password:1 revoke-role:3 limit \
        end-login note-backup audit-keys delete-role:1 delete-user:1 enable-logins @open-session @put @disable-logins"),
    ("executors", "register register:1 submit:1 refuse-attempt report get-job drain cancel +wait force-cancel +wait forget \
        submit +end report:1 delete-job list-executors remove-executor:1 deregister +shutdown"),
    ("applied-jobs", "register set-project apply-service report apply-service:2 report:3 plan-job describe-job control control:1 \
        apply-schedule:1 +wait start-runs control:7 list-jobs place delete-project get-registry"),
    ("ports-and-limits", "register apply-listening report list-endpoints put restart apply-limited:1 +wait place run:1"),
    ("system-job-and-run", "apply-system register report register:1 restart drain deregister apply-schedule:1 run:1"),
    ("preemption", "register set-project set-policy list-policies apply-crowding apply-crowding:3 +wait place report:1 get-job:1"),
    ("job-master", "register set-type apply-job-master report open-resource persist-resource put-entry delete-entry detail query \
        start-worker stop-worker report:11 forget-worker remove-resource garbage cleaned fail report:3 delete-job set-type:1 delete-type:1"),
    ("collections-and-job-actions", "timestamps raise-bound ids create-collection create-partition assign seal report-rows drop-partition drop-collection \
        clean-catalog list-collections create-tenant drop-tenant configure unconfigure \
        register apply-canaries report apply-canaries:1 report:3 place report +wait place promote-job \
        cancel report:3 +wait force-cancel delete-job apply-batch:8 cancel report:3 +wait force-cancel run-at retry-job"),
    ("volumes-and-participants", "join-executor apply-stateful:2 place report report-executor +wait cancel +wait report:1 \
        delete-volume report-executor join-executor:2 \
        register-participant:2 place define place define:1 place define:2 assign statistics place define:3 register-participant \
        place tick:1 remove-participant read-feed"),
    ("channels-and-places", "configure-ticks create-collection join join:1 tend-catalog load place-segments assign seal +clock \
        participant-heartbeat report-channel report-channel report-copies get-routes replace-segments report-copies report-copies \
        forget-garbage describe drain-query-node place-segments delete-segment register-segment release place-segments"),
    ("images-and-migration", "register apply-image report place name-level apply-image:2 place place report:3 report apply-image:4 \
        register-worker create-source update-source relay start-task worker-heartbeat control-task:1 update-task \
        register-worker:1 transfer-source:2 rebalance enable-source list-sources list-workers delete-source:2 leave-worker:1 \
        remove-worker:1 remove-worker"),
    ("definitions-and-orders", "register-worker create-source start-task worker-progress skip skip:8 list-sources register name-level \
        plan-definition apply-definition report get-job apply-service apply-definition:2 list-jobs get-version apply-definition:1 \
        create-collection join +every-request"),
];

/// The stories as inputs of `command`, where requests are applied at once, and masters do only what a story says.
pub(crate) fn of_command() -> Vec<Seed> {
    seeds(
        |_| CHOSEN,
        |name, variant| match OF_MASTERS.iter().position(|(known, _)| *known == name) {
            Some(place) => [&[step::PROPOSE, place as u8][..], &variant].concat(),
            None if name == "+wait" || name == "+clock" => vec![step::WAIT, 0],
            None => {
                request(name, variant).map(|bytes| [&[step::ASK][..], &bytes].concat()).unwrap_or_default()
            }
        },
    )
}

/// The stories as inputs of `cluster`, where masters propose their commands by themselves.
pub(crate) fn of_cluster() -> Vec<Seed> {
    let mode = |story: &str| {
        choice::WITH_TWO_EXECUTORS | if story.contains("start-application") { choice::HOSTING } else { 0 }
    };

    seeds(mode, |name, variant| match name {
        "+wait" => [&choice::WALL_CLOCK[..], &choice::PASS.repeat(8)].concat(),
        "+clock" => choice::WALL_CLOCK.to_vec(),
        "+end" => [&choice::END[..], &choice::PASS].concat(),
        "+replace" => [&choice::START_REPLACED[..], &choice::PASS.repeat(4)].concat(),
        "+shutdown" => [&choice::SHUT_AGENT_DOWN[..], &choice::PASS.repeat(2)].concat(),
        // The cluster has real executors.
        "register" | "deregister" | "name-level" | "join-executor" | "report-executor" => Vec::new(),
        _ if OF_MASTERS.iter().any(|(known, _)| *known == name) => choice::PASS.to_vec(),
        _ => {
            let settle = if name.starts_with('&') { &[][..] } else { &choice::SETTLE };
            [&choice::ASK_ANY[..], &request(name, variant).unwrap_or_default(), settle].concat()
        }
    })
}

fn seeds(first: impl Fn(&str) -> u8, bytes_of: impl Fn(&str, [u8; 2]) -> Vec<u8>) -> Vec<Seed> {
    let word = |word: &str| {
        let (name, variant) = word.split_once(':').unwrap_or((word, "0"));
        bytes_of(name, variant.parse::<u16>().expect("a variant is a number").to_le_bytes())
    };
    let seed = |(name, story): (&str, &str)| {
        let every = (0..requests::schema::count()).map(|variant| format!("from-schema:{variant}"));
        let story = story.replace("+every-request", &Vec::from_iter(every).join(" "));
        let bytes = [first(&story)].into_iter().chain(story.split(' ').flat_map(word));
        (format!("story-{name}"), bytes.collect())
    };
    STORIES.map(seed).into()
}

/// The bytes that choose a request. `None` for what happens around a cluster.
fn request(name: &str, [low, high]: [u8; 2]) -> Option<[u8; 4]> {
    let kind = (!name.starts_with('+')).then(|| requests::byte_of(name.trim_start_matches(['@', '&'])))?;
    Some([kind, low, high, name.starts_with('@').into()])
}
