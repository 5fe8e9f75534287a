//! Requests and peers' messages of either package, on their way between the ports and the driver.

use quorate_proto::{v1 as pb, v2, wire::Wire as _};

/// A client's request.
#[derive(Debug)]
pub(crate) enum Asked {
    V1(Box<pb::ClientRequest>),
    V2(Box<v2::Request>),
}

impl From<pb::ClientRequest> for Asked {
    fn from(request: pb::ClientRequest) -> Self {
        Self::V1(Box::new(request))
    }
}

impl Asked {
    pub(crate) fn v1(body: impl Into<pb::client_request::Body>) -> Self {
        pb::ClientRequest { body: Some(body.into()) }.into()
    }

    pub(crate) fn v2(request: impl Into<v2::Request>) -> Self {
        Self::V2(Box::new(request.into()))
    }

    pub(crate) fn encoded_len(&self) -> usize {
        match self {
            Self::V1(request) => request.encoded_len(),
            Self::V2(request) => request.encoded_len(),
        }
    }

    /// The request id, if this is a change that has one.
    pub(crate) fn request_id(&self) -> Option<pb::RequestId> {
        match self {
            Self::V1(request) => *request.body.as_ref()?.id_field()?,
            Self::V2(request) => *request.id_field()?,
        }
    }
}

/// The tail of a reply. It is large, and most replies have none.
pub(crate) type Tail = Option<Box<v2::ReplyTail>>;

/// A message between two masters.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost each append an allocation")]
pub(crate) enum PeerMessage {
    V1(pb::Envelope),
    V2(Box<v2::Envelope>),
}

impl From<pb::Envelope> for PeerMessage {
    fn from(envelope: pb::Envelope) -> Self {
        Self::V1(envelope)
    }
}

impl PeerMessage {
    /// The messages of a batch.
    pub(crate) fn all_in(batch: v2::PeerBatch) -> impl Iterator<Item = Self> {
        let added = batch.added.into_iter().map(|envelope| Self::V2(Box::new(envelope)));
        batch.envelopes.into_iter().map(Self::V1).chain(added)
    }

    pub(crate) fn add_to(self, batch: &mut v2::PeerBatch) {
        match self {
            Self::V1(envelope) => batch.envelopes.push(envelope),
            Self::V2(envelope) => batch.added.push(*envelope),
        }
    }

    /// What names the cluster, the sender and the receiver.
    pub(crate) fn head(&self) -> Option<&pb::Envelope> {
        match self {
            Self::V1(envelope) => Some(envelope),
            Self::V2(envelope) => envelope.head.as_ref(),
        }
    }

    pub(crate) fn encoded_len(&self) -> usize {
        match self {
            Self::V1(envelope) => envelope.encoded_len(),
            Self::V2(envelope) => envelope.encoded_len(),
        }
    }
}
