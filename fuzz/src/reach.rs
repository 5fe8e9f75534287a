//! Which kinds of commands there are, and which of them an input of the state machine's targets applies.
//!
//! A kind is the tag of a command, or a case of a `oneof` in the request that a command carries. Both lists are found in the
//! codec and in the .proto files, so a new kind is missed by the corpus until a seed applies it.

use crate::{cluster, command, requests::schema::POOL};
use bytes::Bytes;
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, ReflectMessage as _};
use quorate_core::{
    codec,
    command::{LogCommand, LogProposal},
    contract::LeaseTimes,
    level::{SHIPPED_LEVEL, VERSION},
    types::ClusterTime,
};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// The messages whose `oneof` says what a command does.
const CARRIERS: [&str; 9] = [
    "ClientRequest",
    "ChangeRegistryRequest",
    "ChangeSourcesRequest",
    "ChangeUsersRequest",
    "DefineRequest",
    "EngineChange",
    "EngineRequest",
    "KeysRequest",
    "MemberChange",
];
/// The cases that are in no entry, although their empty request does not show that: they read, or become a command with a tag.
const NOT_CARRIED: [&str; 24] = [
    "ClientRequest.allocate_timestamps",
    "ClientRequest.cancel_job",
    "ClientRequest.change_keys",
    "ClientRequest.change_members",
    "ClientRequest.change_users",
    "ClientRequest.clear_alarm",
    "ClientRequest.close_session",
    "ClientRequest.compare_and_set",
    "ClientRequest.delete",
    "ClientRequest.delete_job",
    "ClientRequest.deregister_executor",
    "ClientRequest.disarm_alarm",
    "ClientRequest.drain_executor",
    "ClientRequest.hold_level",
    "ClientRequest.keys",
    "ClientRequest.open_session",
    "ClientRequest.put",
    "ClientRequest.raise_alarm",
    "ClientRequest.register_executor",
    "ClientRequest.remove_executor",
    "ClientRequest.submit_job",
    "EngineRequest.garbage_after",
    "EngineRequest.query",
    "KeysRequest.time_to_live",
];

/// Every kind of command.
///
/// # Panics
/// If a message of [`CARRIERS`] is gone.
#[must_use]
pub fn all() -> BTreeSet<String> {
    // An entry without a payload is refused for that, unless its tag is refused first.
    let is_known = |tag: &u16| {
        let entry = Bytes::from([&[VERSION][..], &tag.to_le_bytes(), &[0; 4]].concat());
        codec::decode_proposal(&entry, SHIPPED_LEVEL).is_err_and(|error| !error.0.starts_with("command tag"))
    };
    // The upper half has only the tag that puts a digest in front of any command.
    let tags = (0..=u16::MAX / 2).filter(is_known).map(|tag| format!("tag {tag}"));

    let carriers =
        CARRIERS.map(|name| POOL.get_message_by_name(&format!("quorate.v1.{name}")).expect("it exists"));
    let fields = carriers.iter().flat_map(|message| message.fields());
    let cases = fields.filter(|field| field.containing_oneof().is_some() && !only_reads(field));

    tags.chain(cases.map(|field| name(&field))).filter(|kind| !NOT_CARRIED.contains(&kind.as_str())).collect()
}

/// The kinds of the commands that an input of `command` applies, and that are not refused.
#[must_use]
pub fn of_command(bytes: &[u8]) -> BTreeSet<String> {
    command::run(bytes).applied.iter().flat_map(kinds).collect()
}

/// The same for the commands that the masters commit in an input of `cluster`.
#[must_use]
pub fn of_cluster(bytes: &[u8]) -> BTreeSet<String> {
    cluster::run(bytes).applied().iter().flat_map(kinds).collect()
}

fn name(field: &FieldDescriptor) -> String {
    format!("{}.{}", field.parent_message().name(), field.name())
}

/// Whether a field is a request that is accepted when it is empty, and makes no command.
fn only_reads(field: &FieldDescriptor) -> bool {
    let mut bytes = Vec::new();
    prost::encoding::message::encode(field.number(), &(), &mut bytes);

    field.parent_message().name() == "ClientRequest"
        && pb::ClientRequest::decode(&bytes[..])
            .is_ok_and(|request| LogCommand::from_v1(&request, &LeaseTimes::default()) == Ok(None))
}

/// The kind that the first tag of a proposal's entry stands for.
fn tag_of(proposal: &LogProposal) -> String {
    let entry = codec::encode_proposal(proposal, SHIPPED_LEVEL);
    format!("tag {}", u16::from_le_bytes([entry[1], entry[2]]))
}

fn kinds(proposal: &LogProposal) -> Vec<String> {
    let mut bare = LogProposal::new(ClusterTime(0), 0, proposal.command.clone());
    let mut found = vec![tag_of(&bare)];

    // A command of feature level 9 or lower has its caller in front of it, under another tag.
    bare.caller.clone_from(&proposal.caller);
    found.push(tag_of(&bare));

    found.extend(match &proposal.command {
        LogCommand::Catalog { request, .. }
        | LogCommand::Jobs { request }
        | LogCommand::Sources { request } => cases_in("ClientRequest", &**request),
        LogCommand::Keys { request, .. } => cases_in("KeysRequest", &**request),
        LogCommand::Users { change } => {
            let change = Some(change.as_ref().clone());
            cases_in("ChangeUsersRequest", &pb::ChangeUsersRequest { request_id: None, change })
        }
        LogCommand::ChangeMembers { changes } => {
            changes.iter().flat_map(|it| cases_in("MemberChange", it)).collect()
        }
        _ => Vec::new(),
    });
    found
}

fn cases_in(name: &str, message: &impl Message) -> Vec<String> {
    let kind = POOL.get_message_by_name(&format!("quorate.v1.{name}")).expect("it exists");
    cases(&DynamicMessage::decode(kind, &message.encode_to_vec()[..]).expect("it was just encoded"))
}

/// The cases that are set in a message, and in the messages that these hold.
fn cases(message: &DynamicMessage) -> Vec<String> {
    if !CARRIERS.contains(&message.descriptor().name()) {
        return Vec::new();
    }

    let mut found = Vec::new();
    for (field, value) in message.fields().filter(|(field, _)| field.containing_oneof().is_some()) {
        found.push(name(&field));
        found.extend(value.as_message().into_iter().flat_map(cases));
    }
    found
}
