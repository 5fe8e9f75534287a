//! Every request that becomes an entry of the log, and the reads of each feature. They name what a state has, so most are accepted.
//!
//! A request takes four bytes: its kind, two for its [`Variant`], and one for its caller and for whether a byte of it is damaged.

mod actions;
pub(crate) mod application;
mod catalog;
mod cluster;
mod definitions;
mod enrollment;
mod jobs;
mod keys;
mod orders;
mod places;
pub(crate) mod schema;
mod sources;
mod upkeep;
mod volumes;

use crate::choices::Choices;
use prost::Message;
use quorate_core::state::{ROOT, State};
use quorate_proto::{
    v1::{self as pb, client_request::Body as Request},
    v2,
};
use std::sync::Arc;

/// The name that seeds use for a kind of request, and how it is made.
type Kind = (&'static str, fn(&State, &mut Variant) -> Request);
/// The same for a request of `quorate.v2`.
type KindV2 = (&'static str, fn(&State, &mut Variant) -> v2::Request);

// A byte of an input chooses a kind by its place in these lists, so the corpus depends on their order.
const FEATURES: [&[Kind]; 5] = [cluster::KINDS, keys::KINDS, jobs::KINDS, catalog::KINDS, sources::KINDS];
const FEATURES_V2: [&[KindV2]; 10] = [
    definitions::KINDS,
    orders::KINDS,
    definitions::CONTAINER_KINDS,
    places::KINDS,
    upkeep::KINDS,
    schema::KINDS,
    volumes::KINDS,
    application::KINDS,
    enrollment::KINDS,
    actions::KINDS,
];

const USERS: [&str; 2] = [ROOT, "ann"];
/// From this value of a request's last byte on, two more bytes say which of its bytes is overwritten, and with what.
const DAMAGED: u8 = 0xE0;

/// A request of either package.
#[derive(Clone, Debug)]
pub(crate) enum AnyRequest {
    V1(Box<pb::ClientRequest>),
    V2(Box<v2::Request>),
}

impl From<Request> for AnyRequest {
    fn from(body: Request) -> Self {
        Self::V1(Box::new(pb::ClientRequest { body: Some(body) }))
    }
}

impl AnyRequest {
    /// Its body, if it is of `quorate.v1`.
    pub(crate) fn v1_body(&self) -> Option<&Request> {
        match self {
            Self::V1(request) => request.body.as_ref(),
            Self::V2(_) => None,
        }
    }

    /// The field `request_id` of a change.
    pub(crate) fn id_field_mut(&mut self) -> Option<&mut Option<pb::RequestId>> {
        match self {
            Self::V1(request) => request.body.as_mut()?.id_field_mut(),
            Self::V2(request) => request.id_field_mut(),
        }
    }
}

/// The small choices within one request, as the digits of a number. All zeros make the plainest request.
#[derive(Debug, Default)]
pub(crate) struct Variant(u64);

impl Variant {
    pub(crate) fn next(choices: &mut Choices<'_>) -> Self {
        Self(choices.number() | choices.number() << 8)
    }

    /// A number below `count`.
    pub(crate) const fn number(&mut self, count: u64) -> u64 {
        let digit = self.0 % count;
        self.0 /= count;
        digit
    }

    pub(crate) const fn flag(&mut self) -> bool {
        self.number(2) == 1
    }

    pub(crate) fn among<T, const COUNT: usize>(&mut self, items: [T; COUNT]) -> T {
        self.of(items.into_iter()).expect("there is an item")
    }

    pub(crate) fn of<T>(&mut self, items: impl Iterator<Item = T>) -> Option<T> {
        let mut items = Vec::from_iter(items);
        (!items.is_empty()).then(|| items.swap_remove(self.number(items.len() as u64) as usize))
    }

    /// One of two names, which are the same for all kinds of things.
    fn name(&mut self) -> String {
        self.among(["a", "b"]).to_owned()
    }

    /// One of the three masters, or a fourth.
    pub(crate) fn node(&mut self) -> u64 {
        self.among([3, 2, 1, 4])
    }
}

fn kinds() -> impl Iterator<Item = &'static Kind> {
    FEATURES.into_iter().flatten()
}

fn v2_kinds() -> impl Iterator<Item = &'static KindV2> {
    FEATURES_V2.into_iter().flatten()
}

/// The byte that chooses the request of this name.
pub(crate) fn byte_of(name: &str) -> u8 {
    let mut names = kinds().map(|(name, _)| name).chain(v2_kinds().map(|(name, _)| name));
    let place = names.position(|known| *known == name).and_then(|place| place.try_into().ok());
    place.unwrap_or_else(|| panic!("there is no request {name}"))
}

/// The plainest request of this name.
pub(crate) fn named(name: &str, state: &State) -> Request {
    let (_, make) = kinds().find(|(known, _)| *known == name).expect("there is such a request");
    make(state, &mut Variant::default())
}

/// The request that the next bytes choose, without an id, and who asks.
pub(crate) fn next(
    choices: &mut Choices<'_>,
    state: &State,
    wall_ms: u64,
) -> (AnyRequest, Option<Arc<pb::Caller>>) {
    let v1_count = kinds().count();
    let place = choices.pick(v1_count + v2_kinds().count());
    let variant = &mut Variant::next(choices);

    let request = match kinds().nth(place) {
        Some((_, make)) => catalog::dated(make(state, variant), wall_ms).into(),
        None => {
            let (_, make) = v2_kinds().nth(place - v1_count).expect("the place was picked among them");
            AnyRequest::V2(Box::new(make(state, variant)))
        }
    };

    let manner = choices.byte();
    let user = usize::from(manner % 4).checked_sub(1).and_then(|place| USERS.get(place));
    let caller = user.map(|user| pb::Caller { user: (*user).to_owned(), ..Default::default() }.into());

    (if manner >= DAMAGED { damaged(request, choices) } else { request }, caller)
}

/// The request with one other byte, if that still decodes.
fn damaged(request: AnyRequest, choices: &mut Choices<'_>) -> AnyRequest {
    let changed = match &request {
        AnyRequest::V1(request) => {
            with_other_byte(&**request, choices).and_then(|it| it.body).map(Into::into)
        }
        AnyRequest::V2(request) => with_other_byte(request, choices).map(AnyRequest::V2),
    };
    changed.unwrap_or(request)
}

fn with_other_byte<M: Message + Default>(message: &M, choices: &mut Choices<'_>) -> Option<M> {
    let mut bytes = message.encode_to_vec();
    let place = choices.pick(bytes.len());
    bytes[place] = choices.byte();

    M::decode(&bytes[..]).ok()
}

/// What a state answers to a read.
fn read(state: &State, request: impl Into<Request>) -> Option<pb::client_reply::Body> {
    state.query(&pb::ClientRequest { body: Some(request.into()) }).body
}
