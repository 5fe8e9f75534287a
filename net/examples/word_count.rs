//! A job type that counts the words of its `config` in two phases, which hand their files over in resources. Those are local, or with
//! `STORE=s3` in the job's environment in the executors' object store.
//!
//!     quorate job-type register word-count -- $PWD/target/debug/examples/word_count

// The simulator has no executors that start programs.
#![cfg_attr(madsim, no_main)]
#![cfg(not(madsim))]

use quorate_net::{
    api::NewWorker,
    engine::{self, JobMaster, Outcome, Worker},
};
use std::{collections::BTreeMap, process::ExitCode};

fn resource_of(worker: &str) -> String {
    format!("/{}/{worker}", std::env::var("STORE").unwrap_or_else(|_| "local".to_owned()))
}

async fn plan(job: JobMaster) -> Outcome {
    let lines: Vec<_> = str::from_utf8(job.config())?.lines().map(str::to_owned).collect();
    for (number, line) in lines.iter().enumerate() {
        job.start_worker(&format!("split-{number}"), line.clone()).await?;
    }
    job.finish_workers().await?;
    // Each of these runs where its resource is.
    for number in 0..lines.len() {
        let opens = vec![resource_of(&format!("split-{number}"))];
        job.start(NewWorker { name: format!("count-{number}"), opens, ..NewWorker::default() }).await?;
    }
    job.finish_workers().await?;
    let mut sums = BTreeMap::<String, u64>::new();
    for entry in job.business().list("").await? {
        let (word, _) = entry.key.split_once('/').ok_or("a key has no worker")?;
        *sums.entry(word.to_owned()).or_default() += str::from_utf8(&entry.value)?.parse::<u64>()?;
    }
    Ok(job.report(format!("{sums:?}")).await?)
}

async fn work(worker: Worker) -> Outcome {
    let [id] = worker.resources() else { return split(&worker).await };
    let words = worker.open(id).await?;
    for word in words.list().await? {
        let count = words.read(&word).await?.len();
        worker.business().put(&format!("{word}/{}", worker.name()), count.to_string()).await?;
    }
    Ok(())
}

/// Writes a file for each word, with a stroke for each time that it occurs.
async fn split(worker: &Worker) -> Outcome {
    let mut strokes = BTreeMap::<String, String>::new();
    for word in
        str::from_utf8(worker.config())?.split(|it: char| !it.is_alphabetic()).filter(|it| !it.is_empty())
    {
        strokes.entry(word.to_lowercase()).or_default().push('|');
    }
    let words = worker.open(&resource_of(worker.name())).await?;
    for (word, strokes) in strokes {
        words.write(&word, strokes).await?;
    }
    // A crash before this leaves nothing behind.
    Ok(words.persist().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    engine::run(plan, work).await
}
