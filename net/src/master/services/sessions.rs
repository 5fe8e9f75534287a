//! The service for clients' sessions.

use super::{Api, unary};
use quorate_proto::v1::{self as pb, sessions_server::Sessions};

#[tonic::async_trait]
impl Sessions for Api {
    unary!(open, pb::OpenSessionRequest);
    unary!(keep, pb::KeepSessionRequest);
    unary!(close, pb::CloseSessionRequest);
}
