use super::*;
use proptest::prelude::*;

/// A message: its entry, and its index if the entry is a batch.
type Id = (i64, Option<u32>);

fn size_of(entry: i64) -> u32 {
    [0, 0, 0, 3, 3, 1][entry as usize % 6]
}

fn messages(entry: i64) -> Vec<Id> {
    match size_of(entry) {
        0 => vec![(entry, None)],
        size => (0..size).map(|index| (entry, Some(index))).collect(),
    }
}

fn ack_id((entry, index): Id) -> AckId {
    AckId {
        position: Position::new(1, entry),
        batch: index.map(|index| (index, size_of(entry))),
    }
}

fn take(log: &mut Unanswered, serial: u64, id: Id) -> (Vec<Id>, bool) {
    let (mut taken, mut held) = (Vec::new(), Vec::new());
    let is_complete = log.take_up_to(serial, ack_id(id).batch, |run| {
        taken.extend(run.ids().flat_map(|id| match id.batch {
            Some((index, _)) => vec![(id.position.entry, Some(index))],
            None => messages(id.position.entry),
        }));
        held.extend(run.pending_acks().flat_map(|ack| {
            let is_left = move |it: &Id| {
                (ack.batch.as_ref().zip(it.1)).is_some_and(|((left, _), at)| left.contains(at))
            };
            (messages(ack.position.entry).into_iter()).filter(move |it| !is_left(it))
        }));
    });
    assert_eq!(taken, held);
    (taken, is_complete)
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn it_acts_as_a_list_of_messages(steps in prop::collection::vec((0..8, 0..100_usize), 0..80)) {
        let (mut log, mut list) = (Unanswered::default(), Vec::<(u64, Id)>::new());
        let mut coming = Vec::from_iter((0..100).rev());
        for (action, choice) in steps {
            let at = choice % list.len().max(1);
            match action {
                0..=4 => {
                    let entry = coming.remove(coming.len() - 1 - (choice % 3) * usize::from(action == 0));
                    let serial = log.add(Position::new(1, entry), size_of(entry), None);
                    list.extend(messages(entry).into_iter().map(|id| (serial, id)));
                }
                _ if list.is_empty() => {}
                5 | 6 => log.remove(ack_id(list.remove(at).1)),
                _ => {
                    let (serial, id) = list[at];
                    let expected = Vec::from_iter(list.drain(..=at).map(|(_, id)| id));
                    prop_assert_eq!(take(&mut log, serial, id), (expected, true));
                }
            }
        }
        let rest = Vec::from_iter(list.into_iter().map(|(_, id)| id));
        prop_assert_eq!(take(&mut log, u64::MAX, (0, None)).0, rest);
        prop_assert!(!log.take_repeats());
    }
}

#[test]
fn only_entries_with_holes_between_them_are_forgotten() {
    for (step, count, is_complete) in [
        (1, 5 * RUNS_MAX, true),
        (2, RUNS_MAX, true),
        (2, RUNS_MAX + 1, false),
    ] {
        let mut log = Unanswered::default();
        for entry in (0..).step_by(step).take(count) {
            log.add(Position::new(1, entry), size_of(entry), None);
        }
        assert!(log.runs.len() <= RUNS_MAX);
        let mut entries = 0;
        assert_eq!(
            log.take_up_to(u64::MAX, None, |it| entries += it.len()),
            is_complete
        );
        assert_eq!(entries == count, is_complete);
    }
}

#[test]
fn the_unreadable_end_of_a_batch_is_left_out_and_a_repeat_is_noticed() {
    let mut log = Unanswered::default();
    log.add(Position::new(1, 3), 3, None);
    log.truncate(Position::new(1, 3), (1, 3));
    log.add(Position::new(1, 6), 0, None);
    assert!(!log.take_repeats());
    let serial = log.add(Position::new(1, 6), 0, None);
    assert!(log.take_repeats());
    assert_eq!(
        take(&mut log, serial, (6, None)).0,
        [(3, Some(0)), (6, None)]
    );
}
