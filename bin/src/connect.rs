//! Makes a client with the time limit of a command.

use crate::failure::Failure;
use quorate_net::{Client, ClientOptions, Credentials};
use std::time::Duration;

/// Like [`client`], with TLS or a login.
pub(crate) fn client_with(
    endpoints: &[String],
    timeout: Duration,
    credentials: Credentials,
) -> Result<Client, Failure> {
    Client::with_credentials(endpoints, client_options(timeout), credentials).map_err(Failure::from)
}

/// The options of a client with this time limit for each request.
pub(crate) fn client_options(timeout: Duration) -> ClientOptions {
    let default = ClientOptions::default();
    ClientOptions { request_timeout: default.request_timeout.min(timeout), deadline: timeout, ..default }
}
