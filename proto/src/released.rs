//! The former Rust names of messages in `quorate.v2`, which are also their names in the .proto files.

#[doc(no_inline)]
pub use crate::v2::{
    AnyRequest as FullRequest, NumberedRequest as NumberedAddedRequest, Reply as FullReply,
    Request as AddedRequest, any_request as full_request, request as added_request,
};
