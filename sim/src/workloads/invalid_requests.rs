//! Invalid requests of each kind, and how they must be refused.

use crate::plan::InvalidRequest;
use bytes::Bytes;
use quorate_core::limits::{CANCEL_TIMEOUT_MS, KEY_BYTES, PAGE_ITEMS, REQUEST_BYTES, VALUE_BYTES};
use quorate_proto::v1::{self as pb, RefusalCode, client_request::Body as Ask};

/// The request for a kind of error, in a session.
#[must_use]
pub fn request(which: InvalidRequest, id: pb::RequestId) -> pb::ClientRequest {
    let put = |key: Bytes, value: Bytes, request_id| Ask::Put(pb::PutRequest { request_id, key, value });
    let with = |id| put("wrong".into(), "wrong".into(), id);
    let zeros = |size: usize| Bytes::from(vec![0; size]);
    let body = match which {
        InvalidRequest::Body => return pb::ClientRequest { body: None },
        InvalidRequest::OwnRecord => put("/_frame/jobs/wrong".into(), "wrong".into(), Some(id)),
        InvalidRequest::EmptyKey => put(Bytes::new(), "wrong".into(), Some(id)),
        InvalidRequest::LongKey => put(zeros(KEY_BYTES + 1), "wrong".into(), Some(id)),
        InvalidRequest::LongValue => put("wrong".into(), zeros(VALUE_BYTES + 1), Some(id)),
        InvalidRequest::Size => put("wrong".into(), zeros(REQUEST_BYTES), Some(id)),
        InvalidRequest::ReadKey => Ask::Get(pb::GetRequest::default()),
        InvalidRequest::Limit => {
            Ask::List(pb::ListRequest { limit: PAGE_ITEMS as u32 + 1, ..Default::default() })
        }
        InvalidRequest::Number => Ask::CancelJob(pb::CancelJobRequest {
            request_id: Some(id),
            id: "wrong".to_owned(),
            timeout_ms: CANCEL_TIMEOUT_MS.0 + 1,
        }),
        InvalidRequest::JobId => {
            Ask::DeleteJob(pb::DeleteJobRequest { request_id: Some(id), id: "wrong/id".to_owned() })
        }
        InvalidRequest::Specification => Ask::SubmitJob(pb::SubmitJobRequest {
            request_id: Some(id),
            id: "wrong".to_owned(),
            specification: Some(pb::JobSpecification {
                r#type: pb::JobType::Batch.into(),
                ..pb::JobSpecification::default()
            }),
        }),
        InvalidRequest::NoRequestId => with(None),
        InvalidRequest::NoSession => with(Some(pb::RequestId { session: 0, ..id })),
        InvalidRequest::Sequence => with(Some(pb::RequestId { sequence: 0, ..id })),
        InvalidRequest::LowestOpen => with(Some(pb::RequestId { lowest_open: id.sequence + 1, ..id })),
        InvalidRequest::Expectation => Ask::CompareAndSet(pb::CompareAndSetRequest {
            request_id: Some(id),
            key: "wrong".into(),
            new_value: "wrong".into(),
            expected: None,
        }),
        InvalidRequest::Executor => {
            Ask::RemoveExecutor(pb::RemoveExecutorRequest { request_id: Some(id), executor: 0 })
        }
    };
    pb::ClientRequest { body: Some(body) }
}

/// The code with which it must be refused, if a node can check it at all.
#[must_use]
pub const fn code(which: InvalidRequest) -> RefusalCode {
    match which {
        // The request is too large as a whole, which is checked before its content.
        InvalidRequest::Size => RefusalCode::Exhausted,
        _ => RefusalCode::Invalid,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use quorate_core::{command::LogCommand, config::LeaseTimes};

    #[test]
    fn each_is_wrong_in_its_own_way() {
        let id = pb::RequestId { session: 1, sequence: 2, lowest_open: 2 };
        let mut messages = std::collections::BTreeSet::new();
        for which in InvalidRequest::ALL {
            let request = request(which, id);
            assert_eq!(request.encoded_len() > REQUEST_BYTES, which == InvalidRequest::Size, "{which:?}");
            match LogCommand::from_v1(&request, &LeaseTimes::default()) {
                Err(refusal) => {
                    assert_eq!(refusal.code(), RefusalCode::Invalid);
                    assert!(messages.insert(refusal.message.clone()), "{which:?}: {}", refusal.message);
                }
                // The state refuses invalid reads.
                Ok(command) => {
                    assert!(
                        command.is_none() && matches!(which, InvalidRequest::ReadKey | InvalidRequest::Limit),
                        "{which:?}"
                    );
                }
            }
        }
    }
}
