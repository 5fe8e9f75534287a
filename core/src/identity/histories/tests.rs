//! Every pair of masters from a list of origins, in every combination of their other facts.

use super::{Cause::*, *};
use quorate_proto::message;

const AGE_MS: u64 = 1_000;
/// Since before the other side began, the same but suspended meanwhile, and only since afterwards.
const THROUGHOUT: Uptime = Uptime { serving_ms: 2 * AGE_MS, awake_ms: 2 * AGE_MS };
const SUSPENDED: Uptime = Uptime { serving_ms: 2 * AGE_MS, awake_ms: 0 };
const RETURNED: Uptime = Uptime { serving_ms: AGE_MS / 2, awake_ms: AGE_MS / 2 };

/// A name, the cluster id, the storage ids of the voters, and the number of changes. The first storage id is the
/// master's own, and the last digit of each is its node id. Clusters other than 1 and 9 descend from cluster 1.
const ORIGINS: [(&str, u64, &[u64], u64); 15] = [
    ("founder", 1, &[11, 12, 13], 4),
    ("joiner", 1, &[12, 11, 13], 4),
    ("old copy", 1, &[11], 0),
    ("wiped", 1, &[21], 0),
    ("wiped, grown", 1, &[31, 34], 2),
    ("all wiped", 1, &[41, 42, 43], 0),
    ("empty", 1, &[], 0),
    ("restored", 2, &[53], 0),
    ("restored, two", 3, &[63, 64], 0),
    ("restored, grown", 4, &[73, 74], 2),
    ("restored, waiting", 5, &[], 0),
    ("recovered", 6, &[83], 5),
    ("recovered, grown", 7, &[93, 91, 92], 9),
    ("recovered too", 8, &[102], 5),
    ("unrelated", 9, &[113], 0),
];

/// A master that has a leader, and is in use.
fn master(name: &str) -> History {
    let &(_, cluster, storages, changes) = ORIGINS.iter().find(|it| it.0 == name).unwrap();
    let part = pb::MemberPart::Voter.into();
    let record = |&storage: &u64| pb::MemberRecord { id: storage % 10, storage, part, ..Default::default() };
    let members =
        pb::Membership { members: storages.iter().map(record).collect(), changes, ..Default::default() };
    let storage = storages.first().copied().unwrap_or(123);

    message!(History {
        cluster: cluster,
        node: storage % 10,
        storage: storage,
        members: (!storages.is_empty()).then_some(members),
        joined: name == "joiner",
        ancestors: if [1, 9].contains(&cluster) { vec![] } else { vec![1] },
        recovered: name.starts_with("recovered"),
        age_ms: AGE_MS,
        has_leader: true,
        decides_alone: storages.len() == 1,
    })
}

fn variants(name: &str) -> Vec<(History, Uptime)> {
    let variant = |bits: u8| {
        let mut it = master(name);
        it.has_leader = bits & 1 != 0;
        it.unused = bits & 2 != 0;
        it.fenced = bits & 4 != 0;
        it.age_ms += u64::from(bits & 8);
        [THROUGHOUT, SUSPENDED, RETURNED].map(|uptime| (it.clone(), uptime))
    };
    (0..16).flat_map(variant).collect()
}

/// Why each side is fenced. Both judge at the same moment, so neither learns that the other is fenced.
fn meet(sides: [&(History, Uptime); 2]) -> [Option<Cause>; 2] {
    [[0, 1], [1, 0]].map(|[own, other]| {
        let (own, uptime) = sides[own];
        let (other, its_uptime) = sides[other];
        let ruling = if judge(other, *its_uptime, own) == Ruling::Overrules {
            let mut overruling = other.clone();
            overruling.overrules.push(own.cluster);
            judge(own, *uptime, &overruling)
        } else {
            judge(own, *uptime, other)
        };
        if let Ruling::Fenced(cause) = ruling { Some(cause) } else { None }
    })
}

#[test]
fn the_right_side_is_fenced() {
    let first = |cause| [Some(cause), None];
    let second = |cause| [None, Some(cause)];
    let neither = [None; 2];

    // The outcomes if the first side has served throughout, was suspended, or has returned.
    let table = [
        ("joiner", "founder", [neither; 3]),
        ("joiner", "empty", [neither; 3]),
        ("joiner", "unrelated", [neither; 3]),
        ("joiner", "old copy", [second(OldCopy); 3]),
        ("joiner", "wiped", [second(BootstrappedAgain); 3]),
        ("joiner", "wiped, grown", [second(BootstrappedAgain); 3]),
        ("joiner", "all wiped", [second(BootstrappedAgain); 3]),
        ("joiner", "restored, waiting", [neither; 3]),
        ("joiner", "restored", [second(Overruled), second(Overruled), first(Abandoned)]),
        ("joiner", "restored, two", [second(Overruled), second(Overruled), first(Abandoned)]),
        ("joiner", "restored, grown", [neither, neither, first(Abandoned)]),
        ("joiner", "recovered", [second(Overruled), first(Abandoned), first(Abandoned)]),
        ("joiner", "recovered, grown", [first(Abandoned); 3]),
        ("recovered, grown", "wiped", [second(BootstrappedAgain); 3]),
        ("recovered, grown", "recovered too", [second(Overruled); 3]),
        ("recovered, grown", "restored, waiting", [neither; 3]),
    ];
    for (one, other, outcomes) in table {
        let found = [THROUGHOUT, SUSPENDED, RETURNED]
            .map(|it| meet([&(master(one), it), &(master(other), RETURNED)]));
        assert_eq!(found, outcomes, "{one} meets {other}");
    }
}

#[test]
fn no_mix_fences_both_sides_or_lets_a_stray_fence_a_healthy_cluster() {
    let all = Vec::from_iter(ORIGINS.iter().flat_map(|it| variants(it.0)));
    for (one, other) in all.iter().enumerate().flat_map(|(at, one)| all[at..].iter().map(move |it| (one, it)))
    {
        let ((loser, uptime), (winner, _)) = match meet([one, other]) {
            [None, None] => continue,
            [Some(_), None] => (one, other),
            [None, Some(_)] => (other, one),
            both => panic!("{both:?}: {one:?} meets {other:?}"),
        };
        let hold =
            |is_true: bool, what: &str| assert!(is_true, "{what}: {winner:?} fences {loser:?} {uptime:?}");

        hold(!winner.fenced && winner.members.is_some(), "the winner takes no part");
        hold(loser.members.is_some(), "a restore could not go from master to master");
        hold(loser.cluster != 9 && winner.cluster != 9, "the clusters are unrelated");
        hold(winner.has_leader || is_sole_voter(loser) || loser.unused, "the winner has no quorum");

        let is_healthy = has_added_members(loser) && uptime.awake_ms > AGE_MS;
        hold(
            !(is_healthy && is_sole_voter(winner)),
            "a single master stops a cluster that has served throughout",
        );
        let is_mere_backup = winner.cluster == 2 && winner.unused && loser.cluster == 1;
        hold(!is_mere_backup, "a backup that nobody has written to stops its original");
    }
}

#[test]
fn both_sides_advise_to_replace_the_one_restored_master() {
    let healthy = master("joiner");
    let restored = master("restored, waiting");

    assert_eq!(alarm(&healthy, &restored), alarm(&restored, &healthy));
    assert!(alarm(&healthy, &restored).contains("`quorate member replace 3`"));
}
