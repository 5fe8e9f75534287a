//! Typed calls to a user's [`Application`].

use super::{Client, ClientError};
use quorate_application::Application;
use quorate_proto::{
    message,
    v2::{self, application_reply::Outcome},
};
use serde::de::DeserializeOwned;

/// Why a command or a query has no result. `R` is the application's [`Rejection`](Application::Rejection).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApplicationError<R> {
    /// The application has declined, and nothing was changed.
    #[error("the application rejected the request: {0:?}")]
    Rejected(R),
    /// The cluster has refused, or has not answered.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The request cannot be written as JSON, so it was not sent.
    #[error("the request cannot be written as JSON: {0}")]
    Unsendable(String),
    /// The response does not match this program's types. A command was applied unless the response is a rejection.
    #[error("the cluster has responded, but this program cannot read the response: {0}")]
    Unreadable(String),
}

impl Client {
    /// Applies a command to the cluster's application, at most once.
    ///
    /// # Errors
    /// See [`ApplicationError`]. The cluster refuses if it runs another application than `A`.
    pub async fn command<A: Application>(
        &self,
        command: &A::Command,
    ) -> Result<A::Reply, ApplicationError<A::Rejection>> {
        let command = serde_json::to_string(command).map_err(unsendable)?;
        let request =
            message!(v2::CallApplicationRequest { application: A::NAME.to_owned(), command: command });
        decode(self.call_v2(request).await?)
    }

    /// Queries the cluster's application, linearizably.
    ///
    /// # Errors
    /// See [`ApplicationError`]. The cluster refuses if it runs another application than `A`.
    pub async fn query<A: Application>(
        &self,
        query: &A::Query,
    ) -> Result<A::Answer, ApplicationError<A::Rejection>> {
        let query = serde_json::to_string(query).map_err(unsendable)?;
        let request = message!(v2::QueryApplicationRequest { application: A::NAME.to_owned(), query: query });
        decode(self.call_v2(request).await?)
    }
}

fn unsendable<R>(error: serde_json::Error) -> ApplicationError<R> {
    ApplicationError::Unsendable(error.to_string())
}

fn decode<T: DeserializeOwned, R: DeserializeOwned>(
    reply: v2::ApplicationReply,
) -> Result<T, ApplicationError<R>> {
    let unreadable =
        |what, json: &str, error| ApplicationError::Unreadable(format!("the {what} {json:.256}: {error}"));

    match reply.outcome {
        Some(Outcome::Reply(json)) => {
            serde_json::from_str(&json).map_err(|error| unreadable("reply", &json, error))
        }
        Some(Outcome::Rejection(json)) => Err(serde_json::from_str(&json)
            .map_or_else(|error| unreadable("rejection", &json, error), ApplicationError::Rejected)),
        _ => Err(ApplicationError::Unreadable("it has neither a reply nor a rejection".to_owned())),
    }
}
