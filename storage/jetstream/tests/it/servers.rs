//! The stores against `nats-server`.

mod refusals;
mod suites;
mod support;

use futures_util::StreamExt;
use hulse_jetstream::Settings;
use hulse_ledger_store::LedgerError;
use hulse_test_servers::{Nats, Proxy};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;
use support::{
    Process, SMALL_MESSAGES, TIMEOUT, api, bodies, put, refusal, runtime, settings, state,
    wait_until,
};

#[test]
#[ignore = "needs nats-server"]
fn entries_of_any_size_are_read_back_from_any_position() {
    let nats = Nats::start_with(SMALL_MESSAGES).unwrap();
    let settings = settings(nats.url());
    let sizes = [0, 1, 3579, 3580, 3581, 20_000].repeat(60);
    let bodies = bodies([&sizes[..], &[3 << 20, 7]].concat());
    let process = Process::start(&settings);
    let ledger = process.filled(&bodies);
    assert!(process.read_all(ledger) == bodies);
    drop(process);
    let process = Process::start(&settings);
    assert_eq!(process.recover(ledger), bodies.len() as i64 - 1);
    for (entry, body) in bodies.iter().enumerate().rev() {
        assert!(process.read(ledger, entry as i64).unwrap()[0] == body);
    }
    wait_until("no consumer is left", || {
        state(&nats, "consumer_count") == 0
    });
}

#[test]
#[ignore = "needs nats-server"]
fn appends_in_flight_are_stored_once_and_in_order_across_kills_of_the_server() {
    let mut nats = Nats::start_with(SMALL_MESSAGES).unwrap();
    let settings = settings(nats.url());
    let process = Process::start(&settings);
    let (ledger, bodies) = (process.create(), bodies([3000; 1800]));
    for first in [0, 600, 1200] {
        process.send(ledger, first, &bodies[first..first + 600]);
        process.confirm(ledger, first..first + 20);
        nats.server.restart().unwrap();
        process.confirm(ledger, first + 20..first + 600);
    }
    drop(process);
    let process = Process::start(&settings);
    assert_eq!(process.recover(ledger), 1799);
    assert!(process.read_all(ledger) == bodies);
}

#[test]
#[ignore = "needs nats-server"]
fn a_second_process_is_refused_and_the_first_goes_on() {
    let nats = Nats::start().unwrap();
    let first = Process::start(&settings(nats.url()));
    // The first process answers once its subscription, which precedes this write, is in place.
    first.create();
    let reason = refusal(&settings(nats.url()));
    assert!(reason.contains("another Hulse process"), "{reason}");
    first.filled(&bodies([10]));
}

#[test]
#[ignore = "needs nats-server"]
fn a_partitioned_process_changes_nothing_after_a_takeover() {
    let nats = Nats::start_with(SMALL_MESSAGES).unwrap();
    let proxy = Proxy::start(nats.server.address()).unwrap();
    let mut old = Process::start(&settings(format!("nats://{}", proxy.address())));
    let bodies = bodies([3000; 400]);
    let ledger = old.filled(&bodies[..5]);
    old.put("/key", "confirmed".into());

    // More than a window of messages arrives only after the takeover.
    proxy.black_hole();
    old.send(ledger, 5, &bodies[5..]);
    let on_replies = Box::new(|_| panic!("the old process confirmed a write"));
    (old.metadata).submit(vec![put("/key", "late".into())], on_replies);
    let new = Process::start(&settings(nats.url()));
    let last = state(&nats, "last_seq");
    proxy.heal();
    let reason = old.failure();
    assert!(reason.contains("another process has taken"), "{reason}");
    assert_eq!(old.replies.try_iter().count(), 0);
    assert_eq!(state(&nats, "last_seq"), last);

    assert_eq!(new.recover(ledger), 4);
    assert!(new.read_all(ledger) == bodies[..5]);
    assert_eq!(new.get("/key").unwrap().0, "confirmed");
}

#[test]
#[ignore = "needs nats-server"]
fn a_process_stops_when_the_server_has_lost_confirmed_writes() {
    let mut nats = Nats::start().unwrap();
    let settings = settings(nats.url());
    let mut process = Process::start(&settings);
    let bodies = bodies([10; 4]);
    let ledger = process.filled(&bodies[..2]);
    // The files as a power failure might leave them.
    let (data, synced) = (nats.data.clone(), nats.data.with_file_name("synced"));
    nats.server.pause().unwrap();
    let copy = Command::new("cp").arg("-R").args([&data, &synced]).status();
    assert!(copy.unwrap().success());
    nats.server.resume().unwrap();
    process.send(ledger, 2, &bodies[2..]);
    process.confirm(ledger, 2..4);
    nats.server.kill().unwrap();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(synced, data).unwrap();
    nats.server.restart().unwrap();

    let reason = process.failure();
    assert!(reason.contains("has lost data"), "{reason}");
    drop(process);
    let process = Process::start(&settings);
    assert_eq!(process.recover(ledger), 1);
    assert_eq!(process.read_all(ledger), bodies[..2]);
}

#[test]
#[ignore = "needs nats-server"]
fn a_missing_message_is_reported_and_later_entries_stay() {
    let nats = Nats::start().unwrap();
    let settings = settings(nats.url());
    let process = Process::start(&settings);
    let (ledger, bodies) = (process.create(), bodies([10; 3]));
    for entry in 0..3 {
        process.send(ledger, entry, &bodies[entry..=entry]);
        process.confirm(ledger, entry..entry + 1);
    }
    drop(process);
    let middle = json!({ "seq": state(&nats, "last_seq") - 1 });
    api(&nats, "STREAM.MSG.DELETE.hulse", middle);
    let process = Process::start(&settings);
    assert_eq!(process.recover(ledger), 2);
    assert_eq!(process.read(ledger, 0).unwrap(), bodies[..1]);
    let missing = Err(LedgerError::NoSuchEntry(ledger, 1));
    assert_eq!(process.read(ledger, 1), missing);
    assert_eq!(process.read(ledger, 2).unwrap(), bodies[2..]);
}

#[test]
#[ignore = "needs nats-server"]
fn a_missing_last_message_is_reported_as_missing() {
    let nats = Nats::start().unwrap();
    let process = Process::start(&settings(nats.url()));
    let ledger = process.filled(&bodies([10]));
    let last = json!({ "seq": state(&nats, "last_seq") });
    api(&nats, "STREAM.MSG.DELETE.hulse", last);
    let missing = Err(LedgerError::NoSuchEntry(ledger, 0));
    assert_eq!(process.read(ledger, 0), missing);
}

#[test]
#[ignore = "needs nats-server"]
fn snapshots_replace_old_commits_and_keep_all_keys() {
    let mut nats = Nats::start().unwrap();
    let settings = Settings {
        metadata_deletion_delay: Duration::ZERO,
        ..settings(nats.url())
    };
    let process = Process::start(&settings);
    let ledger = process.filled(&bodies([10]));
    let old = (process.put("/old", "1".into()), bodies([300_000; 20]));
    let stats = old.1.iter().map(|it| process.put("/new", it.clone()));
    let new = stats.collect::<Vec<_>>()[19];
    wait_until("old commits are deleted", || {
        state(&nats, "bytes") < 2_000_000
    });
    drop(process);
    nats.server.restart().unwrap();
    let process = Process::start(&settings);
    assert_eq!(process.get("/old"), Some(("1".into(), old.0)));
    assert!(process.get("/new") == Some((old.1[19].clone(), new)));
    assert_eq!(process.recover(ledger), 0);
    assert_eq!(process.create(), ledger + 1);
}

#[test]
#[ignore = "needs nats-server"]
fn a_nearly_full_stream_is_reported_until_a_deletion_frees_space() {
    let nats = Nats::start().unwrap();
    let process = Process::start(&Settings {
        bytes_max: 1 << 20,
        ..settings(nats.url())
    });
    let kept = process.filled(&bodies([1000]));
    assert!(!*process.is_full.borrow());
    let ledger = process.filled(&bodies([100_000; 10]));
    wait_until("the stream is full", || *process.is_full.borrow());
    process.delete(ledger);
    wait_until("there is space", || !*process.is_full.borrow());
    wait_until("the account's usage has fallen", || {
        api(&nats, "INFO", Value::Null)["storage"].as_u64() < Some(100_000)
    });
    assert_eq!(process.read_all(kept), bodies([1000]));
}

#[test]
#[ignore = "needs nats-server"]
fn refused_writes_wait_until_the_limit_is_raised() {
    let nats = Nats::start().unwrap();
    let process = Process::start(&settings(nats.url()));
    let ledger = process.create();
    let set_limit = |bytes: i64| {
        let mut configuration = api(&nats, "STREAM.INFO.hulse", Value::Null)["config"].take();
        configuration["max_bytes"] = bytes.into();
        api(&nats, "STREAM.UPDATE.hulse", configuration);
    };
    set_limit(150_000);
    // The small entry would fit, but must not overtake the large one.
    let bodies = bodies([200_000, 10]);
    process.send(ledger, 0, &bodies);
    wait_until("the stream is full", || *process.is_full.borrow());
    assert_eq!(process.replies.try_iter().count(), 0);
    set_limit(-1);
    process.confirm(ledger, 0..2);
    wait_until("there is space", || !*process.is_full.borrow());
    assert!(process.read_all(ledger) == bodies);
}

#[test]
#[ignore = "needs nats-server"]
fn a_start_deletes_the_messages_of_deleted_ledgers() {
    let nats = Nats::start().unwrap();
    let settings = settings(nats.url());
    let process = Process::start(&settings);
    let [_, kept] = [100_000, 10].map(|size| process.filled(&bodies([size])));
    // The first step of a deletion.
    process.execute(vec![hulse_metadata_store::MetadataRequest::Delete {
        op_id: 0,
        path: "/jetstream/ledgers/L0000000001".to_owned(),
        expect: hulse_metadata_store::Expect::Version(0),
    }]);
    drop(process);
    let process = Process::start(&settings);
    wait_until("the messages are deleted", || state(&nats, "bytes") < 2000);
    assert_eq!(process.read_all(kept), bodies([10]));
}

/// NATS 2.9 can lose a file if it is killed while rewriting one whose first message is deleted.
#[test]
#[ignore = "needs nats-server"]
fn single_messages_are_deleted_backwards_except_for_the_last() {
    let (nats, runtime) = (Nats::start().unwrap(), runtime());
    let process = Process::start(&settings(nats.url()));
    let ledger = process.create();
    for (entry, body) in bodies([10; 100]).chunks(1).enumerate() {
        process.send(ledger, entry, body);
        process.confirm(ledger, entry..entry + 1);
    }
    let last = state(&nats, "last_seq");
    let expected = Vec::from_iter((last - 99..last).rev().chain([last]));
    let observe = async {
        let client = async_nats::connect(nats.url()).await.unwrap();
        let can_purge = client.is_server_compatible(2, 10, 0);
        let (action, expected) = match can_purge {
            true => ("PURGE", vec![0]),
            false => ("MSG.DELETE", expected),
        };
        let subject = format!("$JS.API.STREAM.{action}.hulse");
        let requests = client.subscribe(subject).await.unwrap();
        // The reply shows that the server has the subscription.
        client.request("$JS.API.INFO", "".into()).await.unwrap();
        process.delete(ledger);
        let sequences = requests.take(expected.len()).map(|request| {
            serde_json::from_slice::<Value>(&request.payload).unwrap()["seq"].take()
        });
        let sequences = tokio::time::timeout(TIMEOUT, sequences.collect::<Vec<_>>());
        assert_eq!(sequences.await.unwrap(), expected);
    };
    runtime.block_on(observe);
}

/// The server rewrites a file once most of its messages are deleted.
#[test]
#[ignore = "needs nats-server"]
fn deleting_a_busy_ledger_keeps_its_neighbour_across_kills_and_frees_the_disk() {
    let mut nats = Nats::start().unwrap();
    let settings = settings(nats.url());
    let (small, large) = (bodies([100; 300]), bodies([250_000]));
    let mut process = Process::start(&settings);
    let mut kept = Vec::new();
    for round in small.chunks(100) {
        let (quiet, busy) = (process.create(), process.create());
        for entry in 0..round.len() {
            for (ledger, body) in [(quiet, &round[entry..=entry]), (busy, &large)] {
                process.send(ledger, entry, body);
                process.confirm(ledger, entry..entry + 1);
            }
        }
        let before = state(&nats, "bytes");
        process.delete(busy);
        wait_until("the deletion has begun", || state(&nats, "bytes") < before);
        drop(process);
        nats.server.restart().unwrap();
        process = Process::start(&settings);
        kept.push(quiet);
    }
    wait_until("the files have shrunk", || {
        let usage = Command::new("du").arg("-sm").arg(&nats.data).output();
        let usage = String::from_utf8(usage.unwrap().stdout).unwrap();
        let megabytes = usage.split('\t').next().unwrap().parse::<u64>();
        megabytes.is_ok_and(|megabytes| megabytes < 35)
    });
    drop(process);
    nats.server.restart().unwrap();
    let process = Process::start(&settings);
    for (ledger, round) in kept.into_iter().zip(small.chunks(100)) {
        assert_eq!(process.recover(ledger), 99);
        assert_eq!(process.read_all(ledger), round);
    }
}
