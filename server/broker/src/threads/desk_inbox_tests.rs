//! Who does the turn: somebody always does.

use super::desk_inbox::{A_LITTLE, DeskInbox, READ_BYTES_MAX, StandIn};
use hulse_shard::{ShardAsk, ShardInput};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::time::{Duration, Instant};

/// Takes nothing; counts how often it was asked to.
#[derive(Default)]
struct Neighbour {
    asked: AtomicUsize,
    is_busy: AtomicBool,
}

impl StandIn for Neighbour {
    fn stand_in(&self) -> bool {
        self.asked.fetch_add(1, Ordering::Relaxed);
        !self.is_busy.load(Ordering::Relaxed)
    }
}

fn inbox() -> (Arc<DeskInbox>, Arc<Neighbour>) {
    let (inbox, neighbour) = (Arc::new(DeskInbox::default()), Arc::default());
    let stand_in: Weak<Neighbour> = Arc::downgrade(&neighbour);
    inbox.introduce(stand_in);
    (inbox, neighbour)
}

fn letters(count: usize) -> Vec<ShardInput> {
    let ping = |id| ShardInput::Ask(ShardAsk::Ping { id });
    (0..count as u64).map(ping).collect()
}

fn hand_in(inbox: &DeskInbox, count: usize) {
    let credit = inbox.try_credit(1).unwrap();
    inbox.hand_in(letters(count), credit).unwrap();
}

/// Far longer than a busy machine keeps a thread waiting.
const LONG: Duration = Duration::from_secs(30);

/// Whether the desk's thread looks before this time is over; it wants no letters, so that only a call wakes it.
fn is_called_within(inbox: &DeskInbox, time: Duration) -> bool {
    let alarm = Instant::now() + time;
    inbox.set_alarm(Some(alarm));
    inbox.wait(|| false);
    Instant::now() < alarm
}

#[test]
fn who_brings_a_little_does_the_turn_and_wakes_nobody() {
    let (inbox, neighbour) = inbox();
    hand_in(&inbox, A_LITTLE);
    assert_eq!(neighbour.asked.load(Ordering::Relaxed), 1);
    assert!(!is_called_within(&inbox, Duration::from_millis(20)));
}

#[test]
fn much_is_left_to_the_thread() {
    let (inbox, neighbour) = inbox();
    hand_in(&inbox, A_LITTLE + 1);
    assert_eq!(neighbour.asked.load(Ordering::Relaxed), 0);
    assert!(is_called_within(&inbox, LONG));
}

/// The journal would decide about all of them while others wait to be written.
#[test]
fn who_has_nothing_else_to_do_does_no_turn_with_many_letters() {
    let (inbox, neighbour) = inbox();
    hand_in(&inbox, A_LITTLE + 1);
    inbox.reply_at_leisure(letters(1));
    assert_eq!(neighbour.asked.load(Ordering::Relaxed), 0);
    inbox.take(&mut Vec::new(), true);
    inbox.reply_at_leisure(letters(1));
    assert_eq!(neighbour.asked.load(Ordering::Relaxed), 1);
}

/// Whoever is at the desk may have taken what waits before this came.
#[test]
fn the_thread_is_called_when_somebody_is_at_the_desk() {
    let (inbox, neighbour) = inbox();
    neighbour.is_busy.store(true, Ordering::Relaxed);
    hand_in(&inbox, 1);
    assert!(is_called_within(&inbox, LONG));
    inbox.reply_at_leisure(letters(1));
    inbox.take(&mut Vec::new(), false);
    assert!(is_called_within(&inbox, LONG));
}

#[test]
fn the_thread_must_know_what_a_stand_in_leaves_and_of_an_earlier_alarm() {
    let (inbox, _neighbour) = inbox();
    assert!(!inbox.set_alarm(None));
    hand_in(&inbox, 1);
    assert!(inbox.set_alarm(None));
    inbox.take(&mut Vec::new(), true);
    assert!(!inbox.set_alarm(None));
    let sleeper = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || sleeper.wait(|| true));
    // Until it sleeps, there is nobody who must hear of it.
    let mut alarm = Instant::now() + Duration::from_secs(3600);
    while !inbox.set_alarm(Some(alarm)) {
        alarm -= Duration::from_millis(1);
        std::thread::yield_now();
    }
    inbox.call();
    thread.join().unwrap();
}

/// A thousand subscriptions may have asked for a read each.
#[test]
fn no_more_is_read_than_a_desk_can_take() {
    let (inbox, _) = inbox();
    inbox.reply_read(letters(1), READ_BYTES_MAX);
    let (done, is_done) = mpsc::channel();
    let reader = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || {
        reader.reply_read(letters(1), 1);
        done.send(()).unwrap();
    });
    let waits = is_done.recv_timeout(Duration::from_millis(20));
    assert_eq!(waits, Err(mpsc::RecvTimeoutError::Timeout));
    let mut taken = Vec::new();
    inbox.take(&mut taken, false);
    assert_eq!(taken.len(), 1);
    thread.join().unwrap();
    inbox.take(&mut taken, false);
    assert_eq!(taken.len(), 2);
}
