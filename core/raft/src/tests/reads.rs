//! How a leader avoids waiting: it sends entries while its own disk still writes them, and reads share rounds.

use super::*;

fn leader() -> Bench {
    let mut bench = Bench::new(3, 1, &[]);
    bench.elect();
    bench.sync();
    bench.hear(2, 2, Message::Appended { index: Index(1) });
    bench.sent.clear();
    bench.effects.clear();
    bench
}

#[test]
fn a_leader_sends_entries_before_its_own_write_is_durable() {
    let mut bench = leader();
    let index = bench.propose("x");
    assert!(bench.raft.durable_index() < index);
    let has =
        |message: &Message| matches!(message, Message::Append { entries, .. } if entries[0].index == index);
    assert!(bench.sent.iter().any(|(to, message)| *to == id(2) && has(message)), "{:?}", bench.sent);
}

#[test]
fn reads_of_one_step_and_those_that_wait_share_a_round() {
    let mut bench = leader();
    let rounds = |sent: Vec<(NodeId, Message)>| {
        let to_2 =
            sent.iter().filter(|(to, message)| *to == id(2) && matches!(message, Message::Heartbeat { .. }));
        to_2.count()
    };
    let answer =
        |position| Message::HeartbeatReply { position, verified: Index(1), state: None, lease: None };
    let confirmed = |bench: &mut Bench| {
        let reads =
            bench.effects.iter().filter(|effect| matches!(effect, Effect::ReadConfirmed { .. })).count();
        bench.effects.clear();
        reads
    };
    for token in 0..100 {
        bench.raft.read(token).unwrap();
    }
    bench.settle();
    assert_eq!(rounds(std::mem::take(&mut bench.sent)), 1);
    // Reads that arrive while a round is in flight wait for the next one, together.
    for token in 100..200 {
        bench.raft.read(token).unwrap();
        bench.settle();
    }
    assert_eq!(rounds(std::mem::take(&mut bench.sent)), 0);
    let sent = bench.hear(2, 2, answer(1));
    assert_eq!((rounds(sent), confirmed(&mut bench)), (1, 100));
    let sent = bench.hear(2, 2, answer(2));
    assert_eq!((rounds(sent), confirmed(&mut bench)), (0, 100));
}

#[test]
fn paced_reads_pause_between_their_rounds_unless_another_read_joins_them() {
    let pause = Timing::default().heartbeat / limits::PACED_BATCHES;
    let answer =
        |position| Message::HeartbeatReply { position, verified: Index(1), state: None, lease: None };
    let starts_round = |bench: &mut Bench| {
        bench.settle();
        std::mem::take(&mut bench.sent).iter().any(|(_, it)| matches!(it, Message::Heartbeat { .. }))
    };
    let mut bench = leader();
    bench.deadline();
    let start = bench.now;

    bench.raft.read_paced(1).unwrap();
    assert!(starts_round(&mut bench), "the first read after a quiet period does not wait");
    bench.hear(2, 2, answer(1));

    bench.raft.read_paced(2).unwrap();
    bench.raft.read_paced(3).unwrap();
    assert!(!starts_round(&mut bench));
    assert_eq!((bench.deadline().len(), bench.now), (2, start + pause));
    bench.hear(2, 2, answer(2));

    bench.raft.read_paced(4).unwrap();
    bench.raft.read(5).unwrap();
    assert!(starts_round(&mut bench));
    bench.hear(2, 2, answer(3));
    assert_eq!(bench.effects.iter().filter(|it| matches!(it, Effect::ReadConfirmed { .. })).count(), 5);
}
