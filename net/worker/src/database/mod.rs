//! A migration into a database: answers what `quorate_migration` asks, with real servers.

mod changes;
mod check;
mod connection;
mod context;
mod fit;
mod json;
mod layout;
mod log;
mod merge;
mod progress;
mod ranges;
mod session;
mod snapshot;
mod source;
mod sql;
mod tidb;
mod verify;

pub use check::{Finding, check};
pub use connection::is_own_variable;
pub use sql::is_word;
pub use verify::{TableReport, verify};

use super::{
    FullOutcome, config,
    endpoint::{Endpoint, to_worker},
    mysql::Server,
    order,
    upstream::Upstream,
};
use log::{Log, RowsEvent};
use mysql_async::prelude::Queryable as _;
use progress::Meter;
use quorate_migration::{
    error::{Error, Outcome},
    position::Position,
    rules::Rules,
    servers::{Catalog, Report, Servers, Table},
    subtask::{Mode, Subtask},
    task::{Instance, Precondition, Task},
};
use quorate_net::worker::{FullWorkerError, Unit, WorkerError};
use quorate_proto::v1 as pb;
use session::Session;
use siphasher::sip::SipHasher13;
use snapshot::{Snapshot, Values};
use source::Source;
use std::{
    io,
    sync::{Arc, LazyLock},
    time::Duration,
};
use tokio::{runtime::Runtime, task::JoinSet};

/// How often the masters are told the progress.
const REPORT_PERIOD: Duration = Duration::from_millis(200);

/// Migrations have threads of their own: a large row keeps one busy for seconds, which must not delay a heartbeat.
static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(Runtime::new);

/// The target of a subtask.
pub struct Target {
    endpoint: Endpoint,
    /// The name of the task.
    name: String,
    /// The name of the source.
    source: String,
    task: Task,
    instance: Instance,
    rules: Rules,
}

impl Target {
    /// The target of the task `name` for one of its sources.
    ///
    /// # Errors
    /// The task has nothing for the source, or one of its rules is invalid.
    pub fn new(name: &str, source: &str, task: Task, password: &str) -> Outcome<Arc<Self>> {
        let missing =
            || Error::Permanent(format!("the config of task {name} has nothing for source {source}"));
        let instance = task.instances.get(source).ok_or_else(missing)?.clone();
        let rules = Rules::new(&task, &instance).map_err(Error::Permanent)?;

        let endpoint = Endpoint::new(&task.target, password);
        Ok(Arc::new(Self {
            endpoint,
            name: name.to_owned(),
            source: source.to_owned(),
            task,
            instance,
            rules,
        }))
    }

    /// What the names of the subtask's locks begin with. Such a name holds for a whole server, and may have 64 characters.
    fn lock_prefix(&self) -> String {
        let Self { task, name, source, .. } = self;
        let hash = SipHasher13::new().hash(format!("{name}/{source}/{}", task.meta_schema).as_bytes());
        format!("quorate/{hash:016x}/")
    }

    /// Deletes the subtask's checkpoint, so that it begins anew.
    ///
    /// # Errors
    /// The target cannot be reached, or refuses.
    pub async fn remove_meta(self: &Arc<Self>) -> Outcome {
        Session::open(self).await?.remove_records().await
    }
}

/// The source and the target of a subtask.
struct Databases {
    server: Server,
    target: Arc<Target>,
    /// Where the subtask is to begin without a load.
    from: String,
    meter: Arc<Meter>,
}

impl Servers for Databases {
    type Rows = Values;
    type Changes = RowsEvent;
    type Context = context::Context;
    type Snapshot = Snapshot;
    type Log = Log;
    type Session = Session;

    async fn catalog(&self) -> Outcome<Catalog> {
        let mut source = Source::connect(&self.server).await?;
        let catalog = source.catalog(&self.target.rules).await?;
        if !self.target.task.ignores(Precondition::BinlogDb) {
            let schemas: Vec<_> = catalog.schemas.iter().map(|(name, _)| name.clone()).collect();
            source.require_logged(&schemas).await?;
        }

        let mut session = Session::open(&self.target).await?;
        fit::require_no_loop(&mut source, &mut session, &self.target, &catalog.tables).await.map(|()| catalog)
    }

    async fn require_fit(&self, tables: &[&Table]) -> Outcome {
        let mut source = Source::connect(&self.server).await?;
        let mut session = Session::open(&self.target).await?;

        for table in tables {
            // The snapshot will notice that it was defined anew.
            let Some(layout) = source.layout(table).await? else { continue };
            if let Some(why) = fit::refusal(&session, table, &layout) {
                return Err(Error::Permanent(why));
            }

            // Without a load, the log may yet create it.
            let name = self.target.rules.route(&table.name)?;
            if self.target.task.ignores(Precondition::TableSchema)
                || session.text_of_definition(&name).await?.is_none()
            {
                continue;
            }
            let mismatches = fit::mismatches(&source, (table, &layout), &mut session, &name).await?;
            if !mismatches.is_empty() {
                return Err(Error::Permanent(format!("{}; {}", mismatches.join("; "), fit::ADVICE)));
            }
        }
        Ok(())
    }

    async fn end_snapshots(&self) -> Outcome {
        snapshot::end_earlier(&self.server, &self.target).await
    }

    async fn snapshot(&self) -> Outcome<(Snapshot, Position)> {
        Snapshot::begin(&self.server, &self.target).await
    }

    async fn position(&self, text: &str) -> Outcome<Position> {
        let mut source = Source::connect(&self.server).await?;

        match self.target.instance.start_gtids.clone() {
            _ if !text.is_empty() => source.position(text).await,
            Some(gtids) if self.server.enable_gtid => source.position_after(gtids).await,
            _ if self.from.is_empty() => source.end().await,
            _ => source.position(&self.from).await,
        }
    }

    async fn log(&self, after: &Position) -> Outcome<Log> {
        let mut source = Source::connect(&self.server).await?;
        let clock =
            self.server.endpoint.in_time(source.connection.query_first("SELECT UNIX_TIMESTAMP()")).await?;
        if let Some(seconds) = clock {
            self.meter.set_clock(seconds);
        }

        Log::open(source, self.target.rules.clone(), after, Arc::clone(&self.meter)).await
    }

    async fn session(&self) -> Outcome<Session> {
        let mut session = Session::open(&self.target).await?;
        session.create_records().await.map(|()| session)
    }

    fn report(&self, report: Report) {
        self.meter.take(report);
    }

    fn pauses_at_transaction(&self) {
        self.meter.pause_at_transaction();
    }
}

/// Runs a subtask whose target is a database, until it is told to stop.
pub(super) async fn run(unit: &Unit, upstream: Upstream, assigned: &pb::Subtask) -> FullOutcome {
    let task = config::task(assigned)?;
    let Upstream::Mysql(server) = upstream else {
        return Err(WorkerError::Lasting("its source is a file, and its target a database".to_owned()).into());
    };
    let target =
        Target::new(&assigned.task, &assigned.source, task, &unit.work.target_password).map_err(to_worker)?;

    let subtask = Subtask {
        epoch: unit.work.epoch,
        has_begun: assigned.begun,
        mode: mode(assigned.mode()),
        instance: target.instance.clone(),
        rules: target.rules.clone(),
        allows_rows_in_target: target.task.ignores(Precondition::TargetEmpty),
        order: order::last(unit.order(), assigned)?,
    };
    let meter = Arc::<Meter>::default();
    let databases = Databases { server, target, from: assigned.from.clone(), meter: Arc::clone(&meter) };
    let mut migration = JoinSet::new();
    migration.spawn_on(
        async move { quorate_migration::run(&databases, &subtask).await },
        RUNTIME.as_ref().map_err(WorkerError::from)?.handle(),
    );

    let mut ticks = tokio::time::interval(REPORT_PERIOD);
    loop {
        let ended = tokio::select! {
            biased;
            () = unit.stopped() => Some(Ok(())),
            _ = ticks.tick() => None,
            Some(joined) = migration.join_next() => Some(joined.unwrap_or_else(|error| Err(Error::Permanent(error.to_string())))),
        };

        // The load has no dump on this worker, so the source may move at any time.
        if let Some(progress) = meter.progress() {
            let text = progress.to_string();
            unit.report(progress::to_message(progress), text, true).await;
        }

        match ended {
            None => {}
            Some(Ok(())) => return Ok(()),
            Some(Err(Error::Permanent(why))) if meter.is_at_transaction() => {
                return Err(FullWorkerError::AtTransaction(why));
            }
            Some(Err(error)) => return Err(to_worker(error).into()),
        }
    }
}

const fn mode(mode: pb::TaskMode) -> Mode {
    match mode {
        pb::TaskMode::Unspecified | pb::TaskMode::Incremental => Mode::Incremental,
        pb::TaskMode::Full => Mode::Full,
        pb::TaskMode::All => Mode::All,
    }
}
