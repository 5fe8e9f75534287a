//! `quorate job-type`: programs that plan and do the work of a job themselves.

use super::{Shared, project::change};
use crate::{
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use pb::change_registry_request::Change;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  Register a program that is installed on the executors, so that job files can set `type = \"counter\"`:
    quorate job-type register counter -- /opt/jobs/counter
  List all job types:
    quorate job-type list";

/// What can be done with job types.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum JobTypeCommand {
    /// Register a job type, or change its command. A change affects only jobs that you apply afterwards
    #[command(after_help = EXAMPLES)]
    Register {
        /// Name of the job type
        name: String,
        /// The command, after `--`. It runs both the JobMaster, which coordinates a job, and the job workers, which do the work
        #[arg(last = true, required = true, value_name = "COMMAND")]
        argv: Vec<String>,
    },
    /// List job types
    #[command(after_help = EXAMPLES)]
    List,
    /// Delete a job type; all jobs of that type must have ended
    #[command(after_help = EXAMPLES)]
    Delete {
        /// Name of the job type
        name: String,
    },
}

impl JobTypeCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let registered = match self {
            Self::Register { name, argv } => {
                return change(shared, Change::SetType(pb::RegisteredType { name, argv })).await;
            }
            Self::Delete { name } => return change(shared, Change::DeleteType(name)).await,
            Self::List => shared.cluster()?.call(pb::GetRegistryRequest {}).await?.types,
        };

        let all = ["batch", "service"]
            .map(|name| pb::RegisteredType { name: name.to_owned(), argv: Vec::new() })
            .into_iter()
            .chain(registered);

        if shared.output == Format::Json {
            return output::json(
                &json!({ "types": all.map(|it| json!({ "name": it.name, "argv": it.argv })).collect::<Value>() }),
            );
        }

        let mut table = Table::new(["NAME", "COMMAND"]);
        all.for_each(|it| {
            table.row([
                it.name,
                if it.argv.is_empty() { "(that of each job)".to_owned() } else { it.argv.join(" ") },
            ]);
        });
        table.print()
    }
}
