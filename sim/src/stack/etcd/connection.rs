//! The connections of one client of etcd's API. Like etcd's own client, it sends each call once, to one master.

use crate::stack::{Simulation, addresses::address};
use quorate_client::Channels;
use quorate_core::key_error::KeyError;
use quorate_net::{
    Connection, Credentials, Login,
    rt::{Duration, timeout},
};
use std::sync::Arc;
use tonic::{Response, Status};

const CONNECT: Duration = Duration::from_secs(1);

/// One run of one master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::stack) struct Server {
    pub(in crate::stack) place: usize,
    pub(in crate::stack) run: u64,
}

/// Clones share their connections, but choose their masters by themselves.
#[derive(Clone)]
pub(in crate::stack) struct Connections {
    simulation: Simulation,
    channels: Arc<Channels>,
    /// The master that gets the next call.
    pub(in crate::stack) place: usize,
}

/// Whether a call that ended with this status may have been applied, or may still be.
pub(super) fn is_uncertain(status: &Status) -> bool {
    matches!(KeyError::of(status.message()), None | Some(KeyError::TimedOut | KeyError::Stopped))
}

impl Connections {
    pub(in crate::stack) fn new(simulation: &Simulation, login: Login, place: usize) -> Self {
        let channels = Arc::new(Channels::new(CONNECT, Credentials { tls: None, login }));
        Self { simulation: simulation.clone(), channels, place }
    }

    /// The master that gets the next call.
    pub(super) fn server(&self) -> Server {
        let world = self.simulation.world();
        let place = self.place % world.masters.len();
        Server { place, run: world.masters[place].run }
    }

    fn address(&self) -> String {
        let place = self.server().place;
        address(place, self.simulation.world().masters[place].moved).client
    }

    /// The connection to that master, with the client's login.
    pub(in crate::stack) fn connection(&self) -> Connection {
        self.channels.get(&self.address()).expect("the addresses of masters are valid")
    }

    /// The same connection, with another login.
    pub(super) fn connection_as(&self, login: Login) -> Connection {
        let channel = self.channels.channel(&self.address()).expect("the addresses of masters are valid");
        Connection::new(channel, login)
    }

    /// Waits for the answer to a call, and cancels the call after `patience`. If the master fails, the next call goes to another.
    pub(super) async fn answer<T>(
        &mut self,
        patience: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Status> {
        let answer = timeout(patience, Box::pin(call)).await;
        let answer = answer.unwrap_or_else(|| Err(Status::deadline_exceeded("the client has given up")));

        if answer.as_ref().is_err_and(|it| is_uncertain(it) || it.code() == tonic::Code::Unavailable) {
            self.place += 1;
        }
        answer.map(Response::into_inner)
    }
}
