//! Makes a unary call.

use super::{Encoded, undecodable};
use crate::wire::Wire;
use bytes::Bytes;
use std::mem;
use tonic::{
    GrpcMethod, Request, Response, Status,
    client::{Grpc, GrpcService},
    codegen::{Body, StdError, http::uri::PathAndQuery},
};

pub(crate) async fn unary<T>(
    client: &mut Grpc<T>,
    mut request: Request<Vec<u8>>,
    method: GrpcMethod<'static>,
    path: &'static str,
) -> Result<Response<Bytes>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Body + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError>,
{
    // The wording is that of tonic's generated clients.
    client
        .ready()
        .await
        .map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;

    request.extensions_mut().insert(method);
    client.unary(request, PathAndQuery::from_static(path), Encoded).await
}

pub(crate) fn decode<M: Wire>(response: Result<Response<Bytes>, Status>) -> Result<Response<M>, Status> {
    let mut response = response?;
    match M::decode(mem::take(response.get_mut())) {
        Ok(message) => Ok(response.map(|_| message)),
        Err(error) => Err(undecodable(error)),
    }
}
