//! Takes snapshots of all sources and of the target that have the same transactions.
//!
//! Each worker is asked to halt, its source's snapshot is taken, and the worker goes on up to that position. Then the target's
//! snapshot is taken, and the workers are let go. The checkpoints in that snapshot show whether this has worked.

use super::super::{
    Target,
    session::Session,
    snapshot::{BEGIN, begin_in_mariadb, begin_in_mysql},
    source::{self, Source},
};
use crate::{
    endpoint::Endpoint,
    mysql::{Flavor, Server},
};
use futures::future::try_join_all;
use mysql_async::{Conn, prelude::Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    position::Position,
    record::Checkpoint,
    servers::Halt,
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// How long workers are given to reach the snapshots: without any progress, and in all.
const CATCH_UP: (Duration, Duration) = (Duration::from_secs(15), Duration::from_mins(2));
const POLL: Duration = Duration::from_millis(50);
/// MySQL needs no lock for a snapshot if its tables have not changed for so long. It logs a commit a moment before that is seen.
const QUIET: Duration = Duration::from_millis(500);

/// The snapshot of a source.
pub(super) struct Frozen {
    pub(super) source: Source,
    pub(super) target: Arc<Target>,
    pub(super) position: Position,
    /// Why the target's snapshot may have other transactions.
    pub(super) doubt: Option<String>,
}

/// A worker that was asked to halt.
struct Halted {
    session: Session,
    /// Its checkpoint at the last look.
    checkpoint: Option<Checkpoint>,
    is_awaited: bool,
}

pub(super) struct Moment {
    pub(super) sources: Vec<Frozen>,
    target: Session,
    /// Whether a worker has passed its source's snapshot. A server sends a commit to it a moment before that is seen.
    pub(super) is_missed: bool,
}

impl Frozen {
    async fn take(server: &Server, target: &Arc<Target>) -> Outcome<(Self, Option<Halted>)> {
        let source = Source::connect(server).await?;
        let mut frozen =
            Self { source, target: Arc::clone(target), position: Position::default(), doubt: None };
        let mut session = Session::open(target).await?;

        let syncs = session.checkpoint(target).await?.is_some_and(|it| !it.is_loading)
            && session.has_worker().await?;
        let halts = syncs
            && match session.ask_for(Some(&Halt::Now)).await {
                // A user who may only read can still compare tables that are at rest.
                Err(Error::Permanent(_)) => false,
                asked => asked.map(|()| true)?,
            };

        match frozen.source.settings.flavor() {
            Flavor::MariaDb => frozen.position = begin_in_mariadb(&mut frozen.source).await?,
            Flavor::MySql => frozen.begin_in_mysql(halts).await?,
        }
        if halts {
            session.ask_for(Some(&Halt::At(frozen.position.clone()))).await?;
        }
        Ok((frozen, halts.then_some(Halted { session, checkpoint: None, is_awaited: true })))
    }

    /// Locks the tables only if they are written to, and a worker will halt.
    async fn begin_in_mysql(&mut self, halts: bool) -> Outcome {
        let Self { source, target, position, doubt } = self;
        let before = source.end_of_file().await?;
        sleep(QUIET).await;

        source.server.endpoint.in_time(source.connection.query_drop(BEGIN)).await?;
        *position = source.end().await?;
        if !source.has_changes(&target.rules, &before, position).await? {
            return Ok(());
        }

        if !halts {
            *doubt = Some("the source is written to, and no worker has halted".to_owned());
            return Ok(());
        }
        match begin_in_mysql(source, &target.rules).await {
            Ok(exact) => *position = exact,
            Err(error) => {
                *doubt = Some(format!("the source is written to, and its tables cannot be locked: {error}"));
            }
        }
        Ok(())
    }

    fn is_passed_by(&self, checkpoint: Option<&Checkpoint>) -> bool {
        checkpoint
            .and_then(|it| it.position.as_ref())
            .is_some_and(|reached| !self.position.has_reached(reached))
    }

    async fn gap(&self, checkpoint: Option<&Checkpoint>) -> Option<String> {
        self.source.gap(&self.target.rules, checkpoint, &self.position).await
    }
}

/// Waits until each worker has all of its source's snapshot, or is not going to.
async fn wait_for_workers(subtasks: &mut [(Frozen, Option<Halted>)]) -> Outcome {
    let begun = Instant::now();
    let mut moved = begun;

    while moved.elapsed() < CATCH_UP.0 && begun.elapsed() < CATCH_UP.1 {
        let mut waits = false;

        // Each session is used in each turn, which keeps its halt alive.
        for (frozen, halted) in subtasks.iter_mut() {
            let Some(halted) = halted else { continue };
            let checkpoint = halted.session.checkpoint(&frozen.target).await?;

            if halted.is_awaited && checkpoint != halted.checkpoint {
                moved = Instant::now();
                halted.is_awaited = !frozen.is_passed_by(checkpoint.as_ref())
                    && frozen.gap(checkpoint.as_ref()).await.is_some();
                halted.checkpoint = checkpoint;
            }
            waits |= halted.is_awaited && halted.session.has_worker().await?;
        }

        if !waits {
            break;
        }
        sleep(POLL).await;
    }
    Ok(())
}

impl Moment {
    /// There must be a subtask.
    pub(super) async fn take(subtasks: &[(Server, Arc<Target>)]) -> Outcome<Self> {
        let mut target = Session::open(&subtasks[0].1).await?;
        let mut frozen =
            try_join_all(subtasks.iter().map(|(server, target)| Frozen::take(server, target))).await?;
        wait_for_workers(&mut frozen).await?;

        let connection = &mut target.connection;
        connection.endpoint.in_time(source::set_up_reading(&mut connection.conn)).await?;
        connection.run(BEGIN.as_bytes()).await?;

        let mut moment = Self { sources: Vec::new(), target, is_missed: false };
        for (mut frozen, halted) in frozen {
            if let Some(mut halted) = halted {
                halted.session.ask_for(None).await?;
            }

            let checkpoint = moment.target.checkpoint(&frozen.target).await?;
            moment.is_missed |= frozen.is_passed_by(checkpoint.as_ref());
            frozen.doubt = frozen.gap(checkpoint.as_ref()).await.or(frozen.doubt);
            moment.sources.push(frozen);
        }

        // A virtual column may depend on the time.
        let now = moment.target.query::<u64>("SELECT UNIX_TIMESTAMP()").await?[0];
        moment.run_everywhere(&format!("SET timestamp = {now}")).await?;
        Ok(moment)
    }

    /// The connection to a source, by its number. The target's number comes after theirs.
    pub(super) fn server(&mut self, number: usize) -> (&Endpoint, &mut Conn) {
        match self.sources.get_mut(number) {
            Some(Frozen { source, .. }) => (&source.server.endpoint, &mut source.connection),
            None => (&self.target.connection.endpoint, &mut self.target.connection.conn),
        }
    }

    /// Lets others alter the tables that were read so far. The snapshots stay.
    pub(super) async fn release_tables(&mut self) -> Outcome {
        self.run_everywhere("ROLLBACK TO SAVEPOINT start").await
    }

    async fn run_everywhere(&mut self, statement: &str) -> Outcome {
        for number in 0..=self.sources.len() {
            let (endpoint, connection) = self.server(number);
            endpoint.in_time(connection.query_drop(statement)).await?;
        }
        Ok(())
    }
}
