use crate::visits::{end_of_visit, spawn, visiting};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// What came, and which thread took it.
type Log = Arc<Mutex<Vec<(u32, ThreadId)>>>;

async fn receive(mut letters: UnboundedReceiver<u32>, log: Log, done: UnboundedSender<()>) {
    loop {
        end_of_visit().await;
        let Some(letter) = letters.recv().await else {
            return;
        };
        log.lock().unwrap().push((letter, thread::current().id()));
        done.send(()).unwrap();
    }
}

/// A task that waits for letters already, and what it will have done.
async fn waiting_task() -> (UnboundedSender<u32>, Log, UnboundedReceiver<()>) {
    let (sender, letters) = unbounded_channel();
    let (done, mut done_box) = unbounded_channel();
    let log = Log::default();
    spawn(receive(letters, Arc::clone(&log), done));
    sender.send(0).unwrap();
    done_box.recv().await.unwrap();
    // On the only thread of this runtime: the task has begun to wait again.
    tokio::task::yield_now().await;
    log.lock().unwrap().clear();
    (sender, log, done_box)
}

/// Runs on a thread of its own, which is at leisure or not, and says which it was.
fn elsewhere(at_leisure: bool, act: impl FnOnce() + Send + 'static) -> ThreadId {
    let visitor = thread::spawn(move || {
        visiting(|| at_leisure, act);
        thread::current().id()
    });
    visitor.join().unwrap()
}

#[tokio::test]
async fn who_wakes_a_task_at_leisure_does_its_turn() {
    let (sender, log, _done) = waiting_task().await;
    let visitor = elsewhere(true, move || sender.send(7).unwrap());
    // The runtime's only thread is here: nobody else can have done it.
    assert_eq!(*log.lock().unwrap(), [(7, visitor)]);
}

#[tokio::test]
async fn who_has_no_time_leaves_it_to_the_runtime() {
    let (sender, log, mut done) = waiting_task().await;
    elsewhere(false, move || sender.send(7).unwrap());
    assert!(log.lock().unwrap().is_empty());
    done.recv().await.unwrap();
    assert_eq!(*log.lock().unwrap(), [(7, thread::current().id())]);
}

#[tokio::test]
async fn a_visit_is_short_however_much_there_is() {
    let (sender, log, mut done) = waiting_task().await;
    let visitor = elsewhere(true, move || {
        (1..=50).for_each(|letter| sender.send(letter).unwrap());
    });
    let visited = log.lock().unwrap().len();
    assert!((1..=3).contains(&visited), "{visited}");
    for _ in 0..50 {
        done.recv().await.unwrap();
    }
    let log = log.lock().unwrap();
    assert!(log.iter().map(|(letter, _)| *letter).eq(1..=50));
    assert!(log.iter().skip(visited).all(|(_, by)| *by != visitor));
}

#[tokio::test]
async fn a_panic_ends_the_task_and_not_the_visitor() {
    let (sender, letters) = unbounded_channel::<u32>();
    let mut letters = letters;
    let (alive, mut ended) = unbounded_channel::<()>();
    spawn(async move {
        let _alive = alive;
        letters.recv().await;
        panic!("as the test wants it");
    });
    tokio::task::yield_now().await;
    elsewhere(true, move || sender.send(7).unwrap());
    // The task is dropped with all it had.
    assert_eq!(ended.recv().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_letter_is_overlooked_whoever_takes_it() {
    let (sender, letters) = unbounded_channel();
    let (done, mut done_box) = unbounded_channel();
    let log = Log::default();
    spawn(receive(letters, Arc::clone(&log), done));
    let visitors: Vec<_> = (0..2)
        .map(|_| {
            let sender = sender.clone();
            thread::spawn(move || {
                for letter in 0..5_000 {
                    visiting(|| letter % 3 > 0, || sender.send(letter).unwrap());
                }
            })
        })
        .collect();
    // A wake-up that got lost would leave the last letters where they are.
    for _ in 0..10_000 {
        done_box.recv().await.unwrap();
    }
    for visitor in visitors {
        visitor.join().unwrap();
    }
}
