//! A migration into a database: answers what `quorate_migration` asks, with real servers.

mod canonical;
mod changes;
mod check;
mod connection;
mod context;
mod cutover;
mod defaults;
mod fit;
mod grants;
mod history;
mod json;
mod layout;
mod log;
mod merge;
mod misread;
mod programs;
mod progress;
mod ranges;
mod recomputed;
mod session;
mod snapshot;
mod source;
mod sql;
mod tidb;
mod trail;
mod unseen;
mod verify;
mod xa;
mod zoned;

pub use check::{Finding, check};
pub use connection::is_own_variable;
pub use cutover::CutOver;
pub use sql::is_word;
pub use verify::{TableReport, Verdict, verify};

use super::{
    UnitOutcome, config,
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
    fit::Gate,
    options::Options,
    position::Position,
    rules::Rules,
    servers::{Catalog, History, Report, Servers, Table},
    subtask::{Mode, Subtask},
    task::{Instance, Precondition, Task},
};
use quorate_net::worker::{Unit, UnitError, WorkerError};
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
use tokio::{runtime::Runtime, sync::Mutex, task::JoinSet};

/// How often the masters are told the progress.
const REPORT_PERIOD: Duration = Duration::from_millis(200);
/// How long a worker tries to fence its target after a run. The server may have a large transaction to roll back.
const FENCE_TIME: Duration = Duration::from_secs(20);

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
    /// Whether the load leaves a row out if the target has its key.
    ignores_duplicates: bool,
}

impl Target {
    /// The target of the task `name` for one of its sources.
    ///
    /// # Errors
    /// The task has nothing for the source, or one of its rules is invalid.
    pub fn new(
        name: &str,
        source: &str,
        task: Task,
        options: &Options,
        password: &str,
    ) -> Outcome<Arc<Self>> {
        let missing =
            || Error::Permanent(format!("the config of task {name} has nothing for source {source}"));
        let instance = task.instances.get(source).ok_or_else(missing)?.clone();
        let rules = Rules::new(&task, &instance)
            .and_then(|rules| rules.with_options(options))
            .map_err(Error::Permanent)?;

        let endpoint = Endpoint::new(&task.target, password);
        Ok(Arc::new(Self {
            endpoint,
            name: name.to_owned(),
            source: source.to_owned(),
            task,
            instance,
            rules,
            ignores_duplicates: options.ignoring_duplicates.contains(source),
        }))
    }

    /// Where the subtask begins without a load. `from` is what the masters have for that.
    async fn beginning(&self, source: &mut Source, from: &str) -> Outcome<Position> {
        match self.instance.start_gtids.clone() {
            Some(gtids) if source.server.enable_gtid => source.position_after(gtids).await,
            _ if from.is_empty() => source.end().await,
            _ => source.position(from).await,
        }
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
    unit: Unit,
    /// A connection to the source, by which a load asks for its history at each table.
    historian: Mutex<Option<Source>>,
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
        if let Some(unseen) = source.unseen(&self.target).await?.into_iter().find(|unseen| unseen.is_withheld)
        {
            return Err(Error::Permanent(unseen.why));
        }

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
            let name = self.target.rules.route(&table.name)?;
            if let Some(why) = fit::refusal(&mut session, table, &layout, &name).await? {
                return Err(Error::Permanent(why));
            }
        }
        Ok(())
    }

    async fn gate(&self) -> Outcome<Option<Gate>> {
        Ok(Some(fit::gate(&Source::connect(&self.server).await?.settings, &self.target)))
    }

    async fn history(&self, after: &Position) -> Outcome<History> {
        let mut historian = self.historian.lock().await;
        let source = match &mut *historian {
            Some(source) => source,
            none => none.insert(Source::connect(&self.server).await?),
        };
        source.history(&self.target.rules, after).await
    }

    async fn end_snapshots(&self) -> Outcome {
        snapshot::end_earlier(&self.server, &self.target).await
    }

    async fn snapshot(&self) -> Outcome<(Snapshot, Position)> {
        let flavor = Session::open(&self.target).await?.connection.settings.flavor();
        Snapshot::begin(&self.server, &self.target, flavor).await
    }

    async fn position(&self, text: &str) -> Outcome<Position> {
        let mut source = Source::connect(&self.server).await?;
        if text.is_empty() {
            self.target.beginning(&mut source, &self.from).await
        } else {
            source.position(text).await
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
        session.unit = Some(self.unit.clone());
        session.create_records().await.map(|()| session)
    }

    fn is_strict(context: &Self::Context) -> bool {
        context.is_strict()
    }

    fn resumed(&self) -> u64 {
        self.unit.work.subtask.as_ref().map_or(0, |subtask| subtask.serial.max(subtask.resumed))
    }

    fn report(&self, report: Report) {
        self.meter.take(report);
    }

    fn pauses_at_transaction(&self) {
        self.meter.pause_at_transaction();
    }
}

/// Runs a subtask whose target is a database, until it is told to stop.
pub(super) async fn run(unit: &Unit, upstream: Upstream, assigned: &pb::Subtask) -> UnitOutcome {
    let (task, options) = config::task(assigned)?;
    let Upstream::Mysql(server) = upstream else {
        return Err(WorkerError::Lasting("its source is a file, and its target a database".to_owned()).into());
    };
    let target = Target::new(&assigned.task, &assigned.source, task, &options, &unit.work.target_password)
        .map_err(to_worker)?;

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
    let databases = Databases {
        server,
        target: Arc::clone(&target),
        from: assigned.from.clone(),
        meter: Arc::clone(&meter),
        unit: unit.clone(),
        historian: Mutex::default(),
    };
    let mut migration = JoinSet::new();
    migration.spawn_on(
        async move { quorate_migration::run(&databases, &subtask).await },
        RUNTIME.as_ref().map_err(WorkerError::from)?.handle(),
    );

    let mut ticks = tokio::time::interval(REPORT_PERIOD);
    let ended = loop {
        tokio::select! {
            biased;
            () = unit.stopped() => break Ok(()),
            _ = ticks.tick() => report(unit, &meter, false).await,
            Some(joined) = migration.join_next() => break joined.unwrap_or_else(|error| Err(Error::Permanent(error.to_string()))),
        }
    };

    // The target may still be running what the migration has sent.
    let is_fenced = tokio::select! {
        () = async { while unit.may_write() { ticks.tick().await; } } => false,
        () = tokio::time::sleep(FENCE_TIME) => false,
        is_fenced = async {
            migration.shutdown().await;
            meter.progress().is_some() && fence(unit, &target).await.is_ok()
        } => is_fenced,
    };
    report(unit, &meter, is_fenced).await;

    match ended {
        Ok(()) => Ok(()),
        Err(Error::Permanent(why)) if meter.is_at_transaction() => Err(UnitError::AtTransaction(why)),
        Err(error) => Err(to_worker(error).into()),
    }
}

async fn fence(unit: &Unit, target: &Arc<Target>) -> Outcome {
    let mut session = Session::open(target).await?;
    session.unit = Some(unit.clone());
    quorate_migration::fence::<Databases>(session, unit.work.epoch).await
}

async fn report(unit: &Unit, meter: &Meter, is_fenced: bool) {
    let Some(progress) = meter.progress() else { return };
    let text = progress.to_string();
    let mut message = progress::to_message(progress);
    message.is_fenced = is_fenced;

    // The load has no dump on this worker, so the source may move at any time.
    unit.report(message, text, true).await;
}

const fn mode(mode: pb::TaskMode) -> Mode {
    match mode {
        pb::TaskMode::Unspecified | pb::TaskMode::Incremental => Mode::Incremental,
        pb::TaskMode::Full => Mode::Full,
        pb::TaskMode::All => Mode::All,
    }
}
