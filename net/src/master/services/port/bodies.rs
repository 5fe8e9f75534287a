//! Counts the bytes of requests and answers: against the caller's rate, and against its memory for as long as
//! this master holds them.

use super::{grpc::trailers, gzip::Inflater};
use crate::{
    master::{
        quotas::Held,
        services::{
            etcd::methods::PREFIX_BYTES,
            metrics::{Count, Metrics},
            route::Route,
        },
    },
    shared::{
        limits::{
            CALL_BYTES, ETCD_MESSAGE_BYTES, MEMORY_POLL, OPEN_BODY_BYTES, STREAM_BATCH_BYTES,
            STREAM_DECODE_BYTES,
        },
        rt::{self, Sleep},
    },
};
use bytes::Bytes;
use hyper::{
    HeaderMap, Response,
    body::{Body as HttpBody, Frame, Incoming, SizeHint},
};
use quorate_proto::v1::RefusalCode;
use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};
use tonic::{Code, Status, body::Body};

type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

/// Tracks the message boundaries of a gRPC stream, to know how much of an unfinished message is buffered.
#[derive(Debug, Default)]
pub(super) struct Unfinished {
    /// The bytes of the unfinished message that have arrived, including its prefix.
    bytes: usize,
    /// The length in the message's prefix. The flag byte in front of the length is shifted out again.
    length: u32,
    /// The greatest length that any prefix has announced, up to [`ETCD_MESSAGE_BYTES`].
    pub(super) longest: usize,
}

impl Unfinished {
    /// Consumes data of the stream, and returns how many bytes of an unfinished message have arrived.
    pub(super) fn take(&mut self, mut data: &[u8]) -> usize {
        while let [first, ..] = data {
            let mut taken = 1;
            if self.bytes < PREFIX_BYTES {
                self.length = self.length << 8 | u32::from(*first);
            } else {
                taken = data.len().min(PREFIX_BYTES + self.length as usize - self.bytes);
            }
            self.bytes += taken;
            data = &data[taken..];

            if self.bytes == PREFIX_BYTES {
                self.longest = self.longest.max(self.length as usize).min(ETCD_MESSAGE_BYTES);
            }
            if self.bytes == PREFIX_BYTES + self.length as usize {
                self.bytes = 0;
                self.length = 0;
            }
            debug_assert!(
                self.bytes < PREFIX_BYTES + self.length as usize,
                "a complete message is not counted"
            );
        }
        self.bytes
    }
}

/// The body of a request. A single message is charged until its call ends; a message of a stream, until it is complete.
pub(super) struct Arriving {
    body: Incoming,
    memory: Arc<Held>,
    metrics: Arc<Metrics>,
    route: Option<&'static Route>,
    /// Whether the call needs no login.
    is_open: bool,
    stream: Option<Unfinished>,
    /// The size of the largest message that is decoded.
    message_bytes: usize,
    inflater: Option<Inflater>,
    /// The bytes that are charged to the caller's memory, besides those that wait in the inflater.
    bytes: usize,
}

impl Arriving {
    pub(super) fn new(
        body: Incoming,
        memory: Arc<Held>,
        metrics: Arc<Metrics>,
        route: Option<&'static Route>,
        is_grpc: bool,
        is_open: bool,
    ) -> Self {
        let stream = route
            .filter(|route| is_grpc && (route.etcd.is_none() || route.method.is_client_streaming()))
            .map(|_| Unfinished::default());
        Self {
            body,
            memory,
            metrics,
            route,
            is_open,
            stream,
            message_bytes: ETCD_MESSAGE_BYTES,
            inflater: None,
            bytes: 0,
        }
    }

    /// Sets the size of the largest message, and whether messages may be compressed. Those count with their inflated size.
    pub(super) fn with_messages_of(self, message_bytes: usize, is_gzip: bool) -> Self {
        Self { message_bytes, inflater: is_gzip.then(Inflater::default), ..self }
    }

    fn count(&mut self, data: &[u8]) -> Result<(), Status> {
        self.metrics.received_bytes.fetch_add(data.len() as u64, Relaxed);
        self.memory.guest.carried(data.len());

        self.bytes = match &mut self.stream {
            // tonic makes room for a message as soon as it is announced, and keeps that room.
            Some(stream) if self.route.is_some_and(|route| route.etcd.is_none()) => {
                let arrived = stream.take(data);
                let limit = STREAM_DECODE_BYTES.max(self.message_bytes + STREAM_BATCH_BYTES);
                if arrived >= PREFIX_BYTES && stream.length as usize > limit {
                    let length = stream.length;
                    return Err(Status::out_of_range(format!(
                        "the message has {length} bytes, and the limit is {limit}"
                    )));
                }
                arrived.max(stream.longest)
            }
            Some(stream) => stream.take(data),
            // A JSON stream may be endless, so its charge is capped at a size that none of its messages exceeds.
            None => (self.bytes + data.len()).min(4 * self.message_bytes),
        };

        let bytes = self.bytes + self.inflater.as_ref().map_or(0, Inflater::unread_bytes);
        if bytes > OPEN_BODY_BYTES && self.is_open {
            return Err(Status::invalid_argument(format!(
                "the request has more than {OPEN_BODY_BYTES} bytes: that is the limit of this call"
            )));
        }

        self.memory.resize(CALL_BYTES.0 + bytes);
        let has_room = self.memory.guest.has_room(bytes, RefusalCode::Exhausted);
        has_room.map_err(|refused| Route::status(self.route, refused))
    }
}

impl HttpBody for Arriving {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let limit = if self.is_open { OPEN_BODY_BYTES } else { self.message_bytes };
        loop {
            if let Some(inflater) = &mut self.inflater
                && let Some(message) = inflater.next(limit)?
            {
                self.count(&message)?;
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }

            let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose();
            let frame = frame.map_err(|error| Status::cancelled(error.to_string()))?;

            // Requests have no trailers; a client's could pose as the status of the call.
            match (frame.and_then(|frame| frame.into_data().ok()), &mut self.inflater) {
                (Some(data), None) => {
                    self.count(&data)?;
                    return Poll::Ready(Some(Ok(Frame::data(data))));
                }
                (Some(data), Some(inflater)) => {
                    inflater.push(&data);
                    self.count(&[])?;
                }
                (None, Some(inflater)) if inflater.unread_bytes() > 0 => {
                    return Poll::Ready(Some(Err(Status::invalid_argument(
                        "the request ends in the middle of a message",
                    ))));
                }
                (None, _) => return Poll::Ready(None),
            }
        }
    }
}

/// Bytes that are charged to the caller's memory until the connection has sent them.
struct Unsent {
    data: Bytes,
    _memory: Held,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// The body of an answer. Past the caller's limits a stream waits, and a large single answer is dropped.
pub(super) struct Leaving {
    body: Body,
    memory: Arc<Held>,
    count: Count,
    route: Option<&'static Route>,
    is_grpc: bool,
    frames: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

impl Leaving {
    pub(super) fn wrap(
        response: Response<Body>,
        memory: Arc<Held>,
        mut count: Count,
        route: Option<&'static Route>,
        is_grpc: bool,
    ) -> Response<Body> {
        let code = if is_grpc {
            code_in(response.headers())
        } else {
            response.extensions().get().copied().or(Some(Code::Ok))
        };
        count.code = code.unwrap_or(count.code);
        response.map(|body| Body::new(Self { body, memory, count, route, is_grpc, frames: 0, pause: None }))
    }

    /// Whether the answer pauses while the caller is over its limits: a stream that the server pushes, or a
    /// large range in pieces.
    fn can_wait(&self) -> bool {
        self.route
            .is_some_and(|route| route.pushes || (self.frames > 1 && !route.method.is_client_streaming()))
    }

    /// Waits until the caller has memory again, and its bytes are within its rate.
    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(context));
            }

            let quota = &self.memory.guest;
            let wait = if quota.is_full() { MEMORY_POLL } else { quota.debt().min(MEMORY_POLL) };
            self.pause = (!wait.is_zero()).then(|| Box::pin(rt::sleep(wait)));
            if self.pause.is_none() {
                return Poll::Ready(());
            }
        }
    }

    fn send(&mut self, data: Bytes) -> Result<Frame<Bytes>, Status> {
        let quota = &self.memory.guest;
        let is_single =
            self.frames == 0 && !self.route.is_some_and(|route| route.method.is_server_streaming());
        if is_single && let Err(refused) = quota.has_room(data.len(), RefusalCode::Unavailable) {
            let status = Route::status(self.route, refused);
            self.body = Body::empty();
            self.count.code = status.code();
            return if self.is_grpc { trailers(Some(status)) } else { Err(status) };
        }

        self.frames += 1;
        self.count.metrics.sent_bytes.fetch_add(data.len() as u64, Relaxed);
        quota.carried(data.len());

        // A small single answer is covered by what its call is charged anyway.
        let is_counted = is_single && data.len() < CALL_BYTES.0;
        Ok(Frame::data(if is_counted {
            data
        } else {
            Bytes::from_owner(Unsent { _memory: quota.hold(data.len()), data })
        }))
    }
}

impl HttpBody for Leaving {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        if self.can_wait() {
            ready!(self.poll_turn(context));
        }

        let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()? else {
            return Poll::Ready(None);
        };
        self.count.code = frame.trailers_ref().and_then(code_in).unwrap_or(self.count.code);
        Poll::Ready(Some(frame.into_data().map_or_else(Ok, |data| self.send(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_message_of_a_stream_counts_however_it_is_cut() {
        let bytes = [&[0, 0, 0, 0, 0][..], &[1, 0, 0, 1, 0], &[7; 256], &[0, 0, 0, 0, 9, 1, 2]].concat();
        for size in 1..bytes.len() {
            let mut stream = Unfinished::default();
            assert_eq!(bytes.chunks(size).fold(0, |_, piece| stream.take(piece)), 7, "in pieces of {size}");
        }
    }
}
