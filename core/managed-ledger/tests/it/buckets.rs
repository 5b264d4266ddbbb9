//! A bucket counts when it is whole, and leaves no ledger behind when it does not.

use crate::support::world::World;
use crate::support::{Asker, Trouble};
use bytes::Bytes;
use hulse_events::LogReply;
use hulse_events::log::BucketId;
use hulse_managed_ledger::{Input, Settings};

fn opened(seed: u64) -> (World, Asker) {
    let mut world = World::new(seed, Settings::default());
    let owner = world.open();
    world.settle();
    world.take_replies();
    (world, owner)
}

fn write(world: &mut World, owner: Asker, ticket: u64) {
    let blocks = ["a", "b", "c"].map(Bytes::from).to_vec();
    let input = Input::WriteBucket { ticket, blocks };
    world.tell(owner, input);
}

fn written(world: &mut World) -> Option<BucketId> {
    world.take_replies().into_iter().find_map(|(_, reply)| {
        let LogReply::BucketWritten { result, .. } = reply else {
            return None;
        };
        result.ok()
    })
}

/// Opens the log anew: its buckets. Then time passes, so that what has to go is gone.
fn found(world: &mut World) -> (Asker, Vec<BucketId>) {
    let next = world.open();
    world.settle();
    let found = world.take_replies().into_iter().find_map(|(_, reply)| {
        let LogReply::Opened { buckets, .. } = reply else {
            return None;
        };
        Some(buckets.into_iter().map(|saved| saved.bucket).collect())
    });
    (next, found.expect("it opens"))
}

#[test]
fn a_crash_at_any_moment_leaves_the_new_one_whole_or_nothing_of_it() {
    let mut ends = [0; 2];
    for steps in 0..20 {
        let (mut world, owner) = opened(steps);
        write(&mut world, owner, 1);
        world.settle();
        let old = written(&mut world).expect("it is written");
        write(&mut world, owner, 2);
        for _ in 0..steps {
            world.step();
        }
        let new = written(&mut world);
        world.crash(owner);
        let (_, buckets) = found(&mut world);
        assert_eq!(buckets.first(), Some(&old), "after {steps} answers");
        assert!(
            new.is_none_or(|new| buckets == [old, new]),
            "after {steps} answers: {buckets:?}, {new:?} was confirmed"
        );
        ends[buckets.len() - 1] += 1;
        // Between the making of a ledger and its first mention in the list a crash leaves an empty one, as everywhere.
        let full = world.storage.ledgers.iter();
        let full = full.filter(|(_, ledger)| !ledger.entries.is_empty());
        let full: Vec<_> = full.map(|(id, _)| *id).collect();
        assert_eq!(full, buckets, "after {steps} answers");
    }
    assert!(ends.iter().all(|count| *count > 0), "{ends:?}");
}

#[test]
fn closing_at_any_moment_leaves_no_ledger_that_nobody_knows() {
    for steps in 0..12 {
        let (mut world, owner) = opened(steps);
        let body = Bytes::from("m");
        world.tell(
            owner,
            Input::Append {
                ticket: 9,
                messages: 1,
                deliver_at_ms: None,
                body,
            },
        );
        world.settle();
        write(&mut world, owner, 1);
        for _ in 0..steps {
            world.step();
        }
        world.tell(owner, Input::Close);
        world.settle();
        let (_, buckets) = found(&mut world);
        let kept = 1 + buckets.len();
        let ledgers: Vec<_> = world.storage.ledgers.keys().collect();
        assert_eq!(ledgers.len(), kept, "after {steps} answers: {ledgers:?}");
    }
}

#[test]
fn trouble_is_told_and_leaves_nothing() {
    let mut told = [0; 2];
    for seed in 0..200 {
        let (mut world, owner) = opened(seed);
        world.storage.trouble = Trouble {
            timeouts: 100,
            errors: 100,
        };
        write(&mut world, owner, 1);
        for _ in 0..100 {
            world.settle();
            world.pass(60_000);
        }
        let replies = world.take_replies();
        let answers = replies.iter().filter_map(|(_, reply)| match reply {
            LogReply::BucketWritten { ticket: 1, result } => Some(result.is_ok()),
            _ => None,
        });
        let answers: Vec<bool> = answers.collect();
        assert_eq!(answers.len(), 1, "seed {seed}: {replies:?}");
        told[usize::from(answers[0])] += 1;
        world.storage.trouble = Trouble::default();
        world.crash(owner);
        let (next, buckets) = found(&mut world);
        assert!(!answers[0] || buckets.len() == 1, "seed {seed}");
        world.tell(next, Input::Delete);
        world.settle();
        let full = world.storage.ledgers.values();
        let full = full.filter(|ledger| !ledger.entries.is_empty()).count();
        assert_eq!(full, 0, "seed {seed}: a ledger is left");
    }
    assert!(told.iter().all(|count| *count > 20), "{told:?}");
}

/// The messages are there; only what is known of their times is not.
#[test]
fn a_bucket_that_the_disk_cannot_read_keeps_no_log_closed() {
    let (mut world, owner) = opened(1);
    write(&mut world, owner, 1);
    world.settle();
    let bucket = written(&mut world).expect("it is written");
    world.crash(owner);
    world.storage.unreadable.push(bucket);
    let (_, buckets) = found(&mut world);
    assert_eq!(buckets, []);
}
