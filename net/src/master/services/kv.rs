//! The service for keys and values.

use super::{Api, unary};
use quorate_proto::v1::{self as pb, key_value_store_server::KeyValueStore};

#[tonic::async_trait]
impl KeyValueStore for Api {
    unary!(put, pb::PutRequest);
    unary!(get, pb::GetRequest);
    unary!(delete, pb::DeleteRequest);
    unary!(compare_and_set, pb::CompareAndSetRequest);
    unary!(list, pb::ListRequest);
}
