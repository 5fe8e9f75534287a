//! Requests and peers' messages of either package, on their way between the ports and the driver.

use quorate_proto::{v1 as pb, v2, wire::Wire as _};

/// A client's request.
#[derive(Debug)]
pub(crate) enum Asked {
    Released(Box<pb::ClientRequest>),
    Added(Box<v2::AddedRequest>),
}

impl From<pb::ClientRequest> for Asked {
    fn from(request: pb::ClientRequest) -> Self {
        Self::Released(Box::new(request))
    }
}

impl Asked {
    pub(crate) fn released(body: impl Into<pb::client_request::Body>) -> Self {
        pb::ClientRequest { body: Some(body.into()) }.into()
    }

    pub(crate) fn added(request: impl Into<v2::AddedRequest>) -> Self {
        Self::Added(Box::new(request.into()))
    }

    pub(crate) fn encoded_len(&self) -> usize {
        match self {
            Self::Released(request) => request.encoded_len(),
            Self::Added(request) => request.encoded_len(),
        }
    }

    /// The request id, if this is a change that has one.
    pub(crate) fn request_id(&self) -> Option<pb::RequestId> {
        match self {
            Self::Released(request) => *request.body.as_ref()?.id_field()?,
            Self::Added(request) => *request.id_field()?,
        }
    }
}

/// The tail of a reply. It is large, and most replies have none.
pub(crate) type Tail = Option<Box<v2::ReplyTail>>;

/// A message between two masters.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost each append an allocation")]
pub(crate) enum PeerMessage {
    Released(pb::Envelope),
    Added(Box<v2::Envelope>),
}

impl From<pb::Envelope> for PeerMessage {
    fn from(envelope: pb::Envelope) -> Self {
        Self::Released(envelope)
    }
}

impl PeerMessage {
    /// The messages of a batch.
    pub(crate) fn all_in(batch: v2::PeerBatch) -> impl Iterator<Item = Self> {
        let added = batch.added.into_iter().map(|envelope| Self::Added(Box::new(envelope)));
        batch.envelopes.into_iter().map(Self::Released).chain(added)
    }

    pub(crate) fn add_to(self, batch: &mut v2::PeerBatch) {
        match self {
            Self::Released(envelope) => batch.envelopes.push(envelope),
            Self::Added(envelope) => batch.added.push(*envelope),
        }
    }

    /// What names the cluster, the sender and the receiver.
    pub(crate) fn head(&self) -> Option<&pb::Envelope> {
        match self {
            Self::Released(envelope) => Some(envelope),
            Self::Added(envelope) => envelope.head.as_ref(),
        }
    }

    pub(crate) fn encoded_len(&self) -> usize {
        match self {
            Self::Released(envelope) => envelope.encoded_len(),
            Self::Added(envelope) => envelope.encoded_len(),
        }
    }
}
