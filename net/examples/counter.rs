//! A job type whose three workers count to the number in its `config`, and go on from their checkpoints after any crash.
//!
//!     quorate job-type register counter -- $PWD/target/debug/examples/counter

// The simulator has no executors that start programs.
#![cfg_attr(madsim, no_main)]
#![cfg(not(madsim))]

use quorate_net::engine::{self, JobMaster, Outcome, Worker};
use std::{process::ExitCode, time::Duration};

fn number(text: &[u8]) -> Outcome<u64> {
    Ok(str::from_utf8(text)?.trim().parse()?)
}

async fn plan(job: JobMaster) -> Outcome {
    if number(job.config()).is_err() {
        return job.give_up("config must be the number to count to").await;
    }
    for name in ["a", "b", "c"] {
        job.start_worker(name, job.config().clone()).await?;
    }
    job.finish_workers().await?;
    let counts = job.business().list("").await?;
    let sum: u64 = counts.iter().map(|count| number(&count.value)).sum::<Outcome<_>>()?;
    Ok(job.report(format!("counted {sum}")).await?)
}

async fn work(worker: Worker) -> Outcome {
    let done = worker.business().get(worker.name()).await?.map_or(Ok(0), |count| number(&count))?;
    println!("going on after {done}");
    for count in done + 1..=number(worker.config())? {
        tokio::time::sleep(Duration::from_millis(100)).await;
        worker.business().put(worker.name(), count.to_string()).await?;
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    engine::run(plan, work).await
}
