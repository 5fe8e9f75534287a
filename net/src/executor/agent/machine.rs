//! What an executor needs of its machine: a clock, guarded processes, files and a bucket. `system` has the real ones, and the
//! simulator has its own.

use futures::future::BoxFuture;
use quorate_core::{
    agent::{Inventory, ProcessEvent},
    types::{AttemptId, ExecutorId, Now, Time},
};
use quorate_proto::{v1 as pb, v2};
use std::{fmt::Debug, io, ops::Deref, os::fd::OwnedFd, path::Path};

// A former name.
#[doc(no_inline)]
pub use self::TaskAttempt as FullAttempt;

/// An attempt, with all that its processes are told.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The attempt's name.
    pub id: AttemptId,
    /// What it runs.
    pub specification: pb::JobSpecification,
    /// The registration to which it was given.
    pub executor: ExecutorId,
    /// How it calls the broker, if it is a JobMaster or a job worker.
    pub broker: Option<BrokerAccess>,
}

/// An attempt with all options of its job, also those that `quorate.v1` has no field for. It derefs to the [`Attempt`].
#[derive(Clone, Debug)]
pub struct TaskAttempt {
    /// The job as this attempt is to run it. The leader has put the attempt's ports into the environment and the health check, and
    /// `argv` is the command to run, also for a job of a registered type. The values of secrets are only in the specification.
    pub definition: v2::JobDefinition,
    attempt: Attempt,
    tail: Option<v2::JobDefinition>,
}

impl TaskAttempt {
    /// The attempt with the tail of its job, if that has one.
    #[must_use]
    pub fn new(attempt: Attempt, tail: Option<v2::JobDefinition>) -> Self {
        let mut definition = v2::JobDefinition::joined(attempt.specification.clone(), tail.as_ref());
        // A definition leaves out the command of a registered type, because no user may say it.
        definition.argv.clone_from(&attempt.specification.argv);

        Self { definition, attempt, tail }
    }

    /// What the definition has beyond the specification.
    #[must_use]
    pub fn tail(&self) -> Option<&v2::JobDefinition> {
        self.tail.as_ref()
    }

    #[cfg(not(madsim))]
    pub(super) const fn set_executor(&mut self, executor: ExecutorId) {
        self.attempt.executor = executor;
    }

    pub(super) fn set_broker(&mut self, broker: Option<BrokerAccess>) {
        self.attempt.broker = broker;
    }
}

impl Deref for TaskAttempt {
    type Target = Attempt;

    fn deref(&self) -> &Attempt {
        &self.attempt
    }
}

/// The broker's address, and the token of one attempt.
#[derive(Clone)]
pub struct BrokerAccess {
    /// `host:port`.
    pub address: String,
    /// It is valid until the attempt has ended.
    pub token: String,
}

impl Debug for BrokerAccess {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("BrokerAccess").field("address", &self.address).finish_non_exhaustive()
    }
}

/// An order for a guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Kill everything at this time, no earlier. Replaces the deadline before.
    Deadline(Time),
    /// Ask the task to end: SIGTERM to its process group.
    Terminate,
    /// Kill everything.
    Kill,
}

/// Stores a piece of an attempt's output.
pub type Output = Box<dyn Fn(Vec<u8>) -> BoxFuture<'static, ()> + Send + Sync>;

/// Runs the processes of attempts. An error is the event that says why an attempt could not start.
pub trait Machine: Send + Sync + 'static {
    /// What an attempt has besides its processes, such as a directory.
    type Workplace: Send + Sync;
    /// The guard of a started attempt.
    type Guard: Guard;

    /// The clock of the executor and of its guards.
    fn now(&self) -> Now;

    /// Prepares all that an attempt needs before it starts. This may take long.
    fn prepare(
        &self,
        attempt: &Attempt,
    ) -> impl Future<Output = Result<Self::Workplace, ProcessEvent>> + Send;

    /// Whether the machine follows the whole definition that [`prepare_full`](Self::prepare_full) gets. Only then does its executor
    /// name its feature level, and get the tasks of jobs with a tail.
    fn takes_tails(&self) -> bool {
        false
    }

    /// Like [`prepare`](Self::prepare), in whose place the executor calls this. The workplace keeps what the later calls need of the
    /// definition. The default starts no attempt that has a tail.
    fn prepare_full(
        &self,
        attempt: &TaskAttempt,
    ) -> impl Future<Output = Result<Self::Workplace, ProcessEvent>> + Send {
        async move {
            if attempt.tail().is_some() {
                let message =
                    "its job has options that the machine of this executor does not know".to_owned();
                return Err(ProcessEvent::Unable { message });
            }
            self.prepare(attempt).await
        }
    }

    /// Fetches what an attempt needs from elsewhere, such as an image. The future is dropped if the attempt is told to end.
    fn fetch(&self, _workplace: &Self::Workplace) -> impl Future<Output = Result<(), ProcessEvent>> + Send {
        std::future::ready(Ok(()))
    }

    /// Fetches an image ahead of the attempt that will need it. The future may be dropped.
    fn fetch_image(&self, _container: &v2::Container) -> impl Future<Output = Result<(), String>> + Send {
        std::future::ready(Ok(()))
    }

    /// The digest with which this machine has last pulled an image from its registry.
    fn digest(&self, _image: &str) -> Option<String> {
        None
    }

    /// Starts a guard, which starts the attempt and kills it at the deadline.
    fn start(
        &self,
        attempt: &Attempt,
        workplace: &Self::Workplace,
        deadline: Time,
        output: Output,
    ) -> Result<Self::Guard, ProcessEvent>;

    /// Waits for the next measurement of the machine and its attempts. By default there is never one.
    fn measure(&self) -> impl Future<Output = v2::Measurement> + Send {
        std::future::pending()
    }

    /// Makes one health check, and returns why it has failed.
    fn check(&self, attempt: &Attempt, workplace: &Self::Workplace) -> BoxFuture<'static, Option<String>>;

    /// Waits for the guard and the last output, and returns how the attempt has ended. `reported` is the guard's last report.
    fn finish(
        &self,
        guard: Self::Guard,
        workplace: &Self::Workplace,
        reported: Option<ProcessEvent>,
    ) -> impl Future<Output = ProcessEvent> + Send;

    /// Removes what an ended attempt has left, in the background.
    fn discard(&self, attempt: &AttemptId);

    /// Waits until the executor is to go on as another program. By default it never is, and the methods below are not called.
    fn restart_asked(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// What that program needs of a guard that has reported its start. `None`: the guard has more to report first.
    fn lend(&self, _guard: &mut Self::Guard, _workplace: &Self::Workplace) -> Option<Loan> {
        None
    }

    /// Becomes that program, which gets the agent's bytes and the guards. Returns only the reason why that has failed.
    fn restart(&self, _agent: Vec<u8>, _guards: Vec<Loan>) -> impl Future<Output = io::Error> + Send {
        std::future::ready(io::ErrorKind::Unsupported.into())
    }

    /// In the new program: the agent's bytes.
    fn inheritance(&self) -> Option<Vec<u8>> {
        None
    }

    /// In the new program: the guard of an attempt that was handed over or has survived, with its workplace.
    fn adopt(&self, _attempt: &TaskAttempt, _output: Output) -> Option<(Self::Guard, Self::Workplace)> {
        None
    }

    /// What the machine still has from the executor's last process. This is called once, at the start. By default the
    /// executor has no durable identity, and the methods below have no work to do.
    fn inventory(&self) -> Option<Inventory> {
        None
    }

    /// Like [`check`](Self::check), for the job's readiness check.
    fn check_readiness(&self, _workplace: &Self::Workplace) -> BoxFuture<'static, Option<String>> {
        Box::pin(std::future::ready(Some("its executor cannot check readiness".to_owned())))
    }

    /// Replaces the results that the next [`inventory`](Self::inventory) has, and syncs them.
    fn store_results(&self, _results: Vec<pb::AttemptReport>) -> impl Future<Output = io::Result<()>> + Send {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }

    /// Deletes a volume that no attempt uses. The error says why some data is left.
    fn delete_volume(&self, _volume: v2::VolumeName) -> impl Future<Output = Result<(), String>> + Send {
        std::future::ready(Err("its executor has no volumes".to_owned()))
    }

    /// Gives the data directory a new id, and syncs it.
    fn change_directory(&self, _id: u64) -> impl Future<Output = io::Result<()>> + Send {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }

    /// Called when a guard has reported its start. If the job has `disconnect`, dropping the guard no longer kills the attempt
    /// from now on, unless the attempt is told to end. Returns `false` if that is not certain yet: the guard then reports either
    /// its start again, or its end.
    fn allow_survival(
        &self,
        _guard: &mut Self::Guard,
        _workplace: &Self::Workplace,
    ) -> impl Future<Output = bool> + Send {
        std::future::ready(true)
    }

    /// Waits until the executor is to end for a restart, which attempts with `disconnect` survive.
    fn exit_asked(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Stores the output that has been read from surviving attempts, and leaves all further output to their guards.
    fn release_output(&self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// A guard on its way to the executor's next program.
#[non_exhaustive]
pub struct Loan {
    /// What its machine has to know of it.
    pub description: serde_json::Value,
    /// Its orders, its reports and its output.
    pub pipes: [OwnedFd; 3],
}

/// The connection to a guard. Dropping it kills the attempt.
pub trait Guard: Send {
    /// Sends an order. That a guard has died shows in its reports.
    fn order(&mut self, order: Order) -> impl Future<Output = ()> + Send;

    /// The next report: the start, and then the end. `None`: the guard has died. Dropping the future loses no report.
    fn report(&mut self) -> impl Future<Output = Option<ProcessEvent>> + Send;
}

/// The files of outputs and of local resources. Every method may block, and none syncs.
pub trait Files: Debug + Send + Sync {
    /// Creates a directory and those above it, unless they exist.
    fn create_directory(&self, path: &Path, mode: u32) -> io::Result<()>;

    /// The names in a directory, oldest first by their modification times. A directory that cannot be read has none.
    fn names(&self, directory: &Path) -> Vec<String>;

    /// The paths of at most `most` files at any depth, relative to the directory.
    fn files_below(&self, directory: &Path, most: usize) -> io::Result<Vec<String>>;

    /// Reads a whole file, unless it has more than `most` bytes.
    fn read(&self, path: &Path, most: usize) -> io::Result<Vec<u8>>;

    /// Fills the buffer from an offset.
    fn read_at(&self, path: &Path, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes a whole file below a directory, and creates the directories above the file.
    fn write(&self, directory: &Path, name: &str, content: &[u8]) -> io::Result<()>;

    /// Writes each part at its offset, in order. Creates the file if it is missing.
    fn write_at(&self, path: &Path, parts: &[(u64, &[u8])]) -> io::Result<()>;

    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory with all that is in it. It need not exist.
    fn remove_tree(&self, path: &Path) -> io::Result<()>;
}

/// The object store that several executors share. Every method may block.
pub trait Bucket: Send + Sync {
    /// Writes an object.
    fn put(&self, name: &str, content: &[u8]) -> io::Result<()>;

    /// Reads an object.
    fn get(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Deletes an object. It need not exist.
    fn delete(&self, name: &str) -> io::Result<()>;

    /// Lists the names below a folder. Stops after the page that brings their number above `limit`.
    fn list(&self, folder: &str, limit: usize) -> io::Result<Vec<String>>;
}
