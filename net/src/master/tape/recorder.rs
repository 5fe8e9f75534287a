//! The recorder of a running node. The driver only hands the data over; another thread encodes and writes it.

use super::{Recorder, Recording};
use crate::shared::{
    limits::{TAPE_QUEUE, TAPE_QUEUE_BYTES},
    rt::{self, lock, mpsc},
};
use quorate_core::{
    Input, Output,
    contract::{NodeInput, NodeOutput},
    tape::{StartRef, TapeWriter},
    trace::ClusterEvent,
    types::Now,
};
use quorate_proto::wire::Wire;
use std::{
    io::{self, BufWriter, Write},
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The size that is assumed for an input or an output without its blobs, in bytes.
const SMALL_BYTES: usize = 128;

/// The file while it is written.
struct Sink {
    path: PathBuf,
    file: BufWriter<Box<dyn Write + Send>>,
    /// How many more bytes the limit allows.
    left: u64,
    /// Whether the recording has ended.
    over: bool,
}

impl Sink {
    fn put(&mut self, bytes: &[u8]) {
        if self.over {
            return;
        }

        let size = bytes.len() as u64;
        if size > self.left {
            self.end("its limit is reached");
        } else if let Err(error) = self.file.write_all(bytes) {
            self.end(&error.to_string());
        } else {
            self.left -= size;
        }
    }

    fn flush(&mut self) {
        if let Err(error) = self.file.flush()
            && !self.over
        {
            self.end(&error.to_string());
        }
    }

    fn end(&mut self, why: &str) {
        self.over = true;
        tracing::warn!(file = %self.path.display(), why, "the recording ends; the server goes on");
    }
}

/// The input of a step, as [`Recorder::full_input`] got it.
struct StepInput {
    now: Now,
    input: NodeInput,
    /// More inputs of the same batch follow.
    fed: bool,
}

/// One step of the node on its way to the writing thread.
struct Taken {
    /// `None`: these are the outputs of the node's start.
    input: Option<StepInput>,
    outputs: Vec<NodeOutput>,
    /// Whether the node finished the step.
    whole: bool,
    /// The estimated size in memory, in bytes.
    weight: usize,
}

/// Takes the bytes of a tape.
pub(crate) type Put = Box<dyn FnMut(&[u8]) + Send>;

/// Begins a tape in `file`, which the server's log calls `path`. The recording ends before it exceeds `limit`
/// bytes. The source of the tape must return `true` from [`is_full`](super::TapeSource::is_full).
///
/// # Errors
/// The system cannot start a thread.
pub fn start_recording(
    file: Box<dyn Write + Send>,
    path: PathBuf,
    limit: u64,
    start: &StartRef<'_>,
) -> io::Result<Recording> {
    begin(file, path, limit, |put| TapeWriter::start(put, start))
}

/// Like [`start_recording`], with the function that writes the start of the tape.
pub(crate) fn begin(
    file: Box<dyn Write + Send>,
    path: PathBuf,
    limit: u64,
    write_start: impl FnOnce(Put) -> TapeWriter<Put>,
) -> io::Result<Recording> {
    let sink = Sink { path, file: BufWriter::new(file), left: limit, over: false };
    let sink = Arc::new(Mutex::new(sink));
    let put = {
        let sink = Arc::clone(&sink);
        move |bytes: &[u8]| lock(&sink).put(bytes)
    };

    // The tape's start is written now, before the node runs.
    let writer = write_start(Box::new(put));
    lock(&sink).flush();

    let (queue, taken) = mpsc::channel(TAPE_QUEUE);
    let waiting = Arc::new(AtomicUsize::new(0));
    let finished = rt::dedicated("quorate-tape", write(writer, sink, taken, Arc::clone(&waiting)))?;
    let recorder =
        QueuedRecorder { queue: Some(queue), waiting, input: None, outputs: Vec::new(), under_way: true };
    Ok((Box::new(recorder), Some(finished)))
}

/// Runs until the recorder is dropped, or the tape cannot be continued.
async fn write(
    mut writer: TapeWriter<Put>,
    sink: Arc<Mutex<Sink>>,
    mut queue: mpsc::Receiver<Taken>,
    waiting: Arc<AtomicUsize>,
) {
    while let Some(taken) = queue.recv().await {
        if let Some(StepInput { now, input, fed }) = &taken.input {
            writer.record_input(*now, input, *fed);
        }
        for output in &taken.outputs {
            writer.record_output(output);
        }
        if taken.whole {
            writer.end();
        }
        waiting.fetch_sub(taken.weight, Ordering::Relaxed);

        let mut sink = lock(&sink);
        if writer.is_over() && !sink.over {
            sink.end("an input is over TAPE_RECORD_BYTES");
        }
        if queue.is_empty() || sink.over {
            sink.flush();
        }
        if sink.over {
            return;
        }
    }

    drop(writer);
    lock(&sink).flush();
}

/// The driver's end of the queue.
struct QueuedRecorder {
    /// `None`: the recording has ended.
    queue: Option<mpsc::Sender<Taken>>,
    /// The weight of the steps in the queue.
    waiting: Arc<AtomicUsize>,
    input: Option<StepInput>,
    outputs: Vec<NodeOutput>,
    /// Whether a step has begun and not ended.
    under_way: bool,
}

impl QueuedRecorder {
    /// Queues the present step for the writing thread. Ends the recording if the queue is full, or the thread has ended.
    fn send(&mut self, whole: bool) {
        let Some(queue) = &self.queue else { return };

        let input = self.input.take();
        let outputs = core::mem::take(&mut self.outputs);
        let weight = input.as_ref().map_or(0, |step| input_weight(&step.input))
            + outputs.iter().map(output_weight).sum::<usize>();

        let room = self.waiting.fetch_add(weight, Ordering::Relaxed) + weight <= TAPE_QUEUE_BYTES;
        let full = if room {
            match queue.try_send(Taken { input, outputs, whole, weight }) {
                Ok(()) => return,
                Err(mpsc::error::TrySendError::Full(_)) => true,
                // The thread has already logged why it ended.
                Err(mpsc::error::TrySendError::Closed(_)) => false,
            }
        } else {
            true
        };

        if full {
            tracing::warn!(
                TAPE_QUEUE,
                TAPE_QUEUE_BYTES,
                "the tape's disk cannot keep up: the recording ends"
            );
        }
        self.queue = None;
    }
}

impl Recorder for QueuedRecorder {
    fn input(&mut self, now: Now, input: &Input, fed: bool) {
        self.full_input(now, &input.clone().into(), fed);
    }

    fn output(&mut self, output: &Output) {
        self.full_output(&output.clone().into());
    }

    fn full_input(&mut self, now: Now, input: &NodeInput, fed: bool) {
        if self.queue.is_some() {
            self.under_way = true;
            self.input = Some(StepInput { now, input: input.clone(), fed });
        }
    }

    fn full_output(&mut self, output: &NodeOutput) {
        if self.queue.is_some() {
            self.outputs.push(output.clone());
        }
    }

    fn end(&mut self) {
        self.under_way = false;
        self.send(true);
    }
}

impl Drop for QueuedRecorder {
    fn drop(&mut self) {
        // The node panicked: its last input matters most.
        if self.under_way {
            self.send(false);
        }
    }
}

fn input_weight(input: &NodeInput) -> usize {
    SMALL_BYTES
        + match input {
            NodeInput::Released(Input::Peer(envelope)) => envelope.encoded_len(),
            NodeInput::Released(Input::Request { request, .. } | Input::RequestAs { request, .. }) => {
                request.encoded_len()
            }
            NodeInput::Released(Input::SnapshotChunkRead { chunk: Some((data, _)), .. }) => data.len(),
            NodeInput::Released(Input::CallDone { reply: Some(reply), .. }) => reply.encoded_len(),
            NodeInput::Peer(envelope) => envelope.encoded_len(),
            NodeInput::Request(_, _, request) => request.encoded_len(),
            _ => 0,
        }
}

fn output_weight(output: &NodeOutput) -> usize {
    SMALL_BYTES
        + match output {
            NodeOutput::Released(Output::Send { envelope, .. }) => envelope.encoded_len(),
            NodeOutput::Released(Output::Write(write)) => {
                write.entries.iter().map(|entry| entry.data.len() + SMALL_BYTES).sum()
            }
            NodeOutput::Released(Output::StoreSnapshotChunk { data, .. }) => data.len(),
            NodeOutput::Released(Output::Reply { reply, .. }) => reply.encoded_len(),
            NodeOutput::Released(Output::Call { call, .. }) => call.encoded_len(),
            NodeOutput::Send { envelope, .. } => envelope.encoded_len(),
            NodeOutput::Reply { reply, tail, .. } => reply.encoded_len() + tail.encoded_len(),
            NodeOutput::PreDispatch { request, .. } => request.encoded_len(),
            NodeOutput::Event(ClusterEvent::OrderGiven(order)) => order.encoded_len(),
            _ => 0,
        }
}
