//! Lets a fuzzer choose an application's requests, and their order.

use crate::common::application::{Outcome, Replica, Session, Subject, Workload};
use core::time::Duration;
use quorate_core::types::ClusterTime;
use quorate_proto::v2;

const CLIENTS: u64 = 4;
/// The most deliveries of timers in one pause. A timer may set itself again without a delay.
const DELIVERIES: usize = 64;

/// Where a client's request is.
#[derive(Default)]
enum Progress {
    #[default]
    Idle,
    Sent(Box<v2::Request>),
    Served(Outcome<String, String>),
}

/// Runs a workload on one replica of the real state, with all choices taken from `data`. It makes the same checks as a
/// [`Simulation`](super::Simulation), and runs far more often per second because there are no masters.
///
/// The data chooses the workload's random numbers, and when requests and replies arrive, time passes, clients give up
/// and the state is reloaded from a snapshot.
///
/// ```text
/// libfuzzer_sys::fuzz_target!(|data: &[u8]| quorate_sim::application::fuzz::<MyWorkload>(data));
/// ```
///
/// # Panics
/// If an invariant is broken, or the application panics or is not deterministic.
pub fn fuzz<W: Workload>(data: &[u8]) {
    let session = Session::start(&Subject::of::<W>());
    let mut replica = Replica::start(session.application.clone());
    let true_time = |time: ClusterTime| Duration::from_millis(time.0);

    let mut clients: [Progress; CLIENTS as usize] = Default::default();
    let mut abandoned = Vec::new();
    let mut bytes = data.iter();

    while bytes.len() > 0 && session.finding().is_none() {
        session.follow(&mut replica, true_time);
        let (client, step) = (draw(&mut bytes, CLIENTS) as u8, draw(&mut bytes, 16));
        let (progress, now) = (&mut clients[usize::from(client)], true_time(replica.time));

        match (step, core::mem::take(progress)) {
            (0..12, Progress::Idle) => {
                let request = session.next(client, now, &mut |below| draw(&mut bytes, below));
                *progress = request.map_or(Progress::Idle, |it| Progress::Sent(Box::new(it)));
            }
            (0..12, Progress::Sent(request)) => *progress = Progress::Served(replica.serve(&request)),
            (0..12, Progress::Served(outcome)) => session.ended(client, now, outcome),
            (12, before) => {
                abandoned.extend(if let Progress::Sent(request) = before { Some(request) } else { None });
                session.ended(client, now, Outcome::Unknown);
            }
            (step, before) => {
                *progress = before;
                match (step, abandoned.pop_if(|_| step == 13)) {
                    (_, Some(late)) => drop(replica.serve(&late)),
                    (13, None) => replica.reload(),
                    _ => pause(&mut replica, draw(&mut bytes, 256).pow(2), step == 14),
                }
            }
        }
    }

    session.follow(&mut replica, true_time);
    session.finish(true_time(replica.time), &replica.state);
    if let Some((finding, message)) = session.finding() {
        let events = session
            .journal()
            .into_iter()
            .map(|(time, line)| format!("\n  {:>9.3} s  {line}", time.as_secs_f64()));
        panic!("{}\n{message}\nLast events:{}", finding.invariant().name(), String::from_iter(events));
    }
}

/// Lets time pass. A leader may be too busy to deliver timers meanwhile.
fn pause(replica: &mut Replica, milliseconds: u64, delivers: bool) {
    let until = replica.time.plus_ms(milliseconds);
    for _ in (0..DELIVERIES).filter(|_| delivers) {
        if !replica.fire_next(until) {
            break;
        }
    }
    replica.time = until;
}

/// A number below a bound, from as few bytes as it needs.
fn draw(bytes: &mut core::slice::Iter<'_, u8>, below: u64) -> u64 {
    let needed = (u64::BITS - (below - 1).leading_zeros()).div_ceil(8);
    bytes.take(needed as usize).fold(0, |number, byte| number << 8 | u64::from(*byte)) % below
}
