//! The methods that earlier releases made public, and that Quorate itself no longer uses.

use crate::{Client, ClientError, rt::Duration};
use quorate_proto::{calls::CallV2, v2};

/// Methods of earlier releases.
impl Client {
    /// The former name of [`call_with_tail`](Self::call_with_tail).
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn call_full(&self, request: impl Into<v2::AnyRequest>) -> Result<v2::Reply, ClientError> {
        self.call_with_tail(request).await
    }

    /// The former name of [`call_v2`](Self::call_v2).
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn call_added<C: CallV2>(&self, request: C) -> Result<C::Reply, ClientError> {
        self.call_v2(request).await
    }

    /// The former name of [`request_with_tail`](Self::request_with_tail).
    pub async fn request_full(&self, request: v2::AnyRequest, timeout: Duration) -> Option<v2::Reply> {
        self.request_with_tail(request, timeout).await
    }
}
