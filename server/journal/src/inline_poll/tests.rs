use crate::inline_poll::{spawn, with_inline_polling, yield_if_inline};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Each received event and the thread that handled it.
type Log = Arc<Mutex<Vec<(u32, ThreadId)>>>;

async fn receive(mut events: UnboundedReceiver<u32>, log: Log, done: UnboundedSender<()>) {
    loop {
        yield_if_inline().await;
        let Some(event) = events.recv().await else {
            return;
        };
        log.lock().unwrap().push((event, thread::current().id()));
        done.send(()).unwrap();
    }
}

/// Spawns a task and returns once it is waiting for events.
async fn waiting_task() -> (UnboundedSender<u32>, Log, UnboundedReceiver<()>) {
    let (sender, events) = unbounded_channel();
    let (done, mut done_receiver) = unbounded_channel();
    let log = Log::default();
    spawn(receive(events, Arc::clone(&log), done));
    sender.send(0).unwrap();
    done_receiver.recv().await.unwrap();
    // The runtime is single-threaded, so the task is waiting again after this yield.
    tokio::task::yield_now().await;
    log.lock().unwrap().clear();
    (sender, log, done_receiver)
}

/// Runs `action` with inline polling on a new thread and returns that thread's id.
fn on_other_thread(is_idle: bool, action: impl FnOnce() + Send + 'static) -> ThreadId {
    let poller = thread::spawn(move || {
        with_inline_polling(|| is_idle, action);
        thread::current().id()
    });
    poller.join().unwrap()
}

#[tokio::test]
async fn idle_thread_polls_the_woken_task_inline() {
    let (sender, log, _done) = waiting_task().await;
    let poller = on_other_thread(true, move || sender.send(7).unwrap());
    // This test occupies the runtime's only thread, so the poll must have been inline.
    assert_eq!(*log.lock().unwrap(), [(7, poller)]);
}

#[tokio::test]
async fn busy_thread_defers_to_the_runtime() {
    let (sender, log, mut done) = waiting_task().await;
    on_other_thread(false, move || sender.send(7).unwrap());
    assert!(log.lock().unwrap().is_empty());
    done.recv().await.unwrap();
    assert_eq!(*log.lock().unwrap(), [(7, thread::current().id())]);
}

#[tokio::test]
async fn inline_poll_is_bounded() {
    let (sender, log, mut done) = waiting_task().await;
    let poller = on_other_thread(true, move || {
        (1..=50).for_each(|event| sender.send(event).unwrap());
    });
    let polled_inline = log.lock().unwrap().len();
    assert!((1..=3).contains(&polled_inline), "{polled_inline}");
    for _ in 0..50 {
        done.recv().await.unwrap();
    }
    let log = log.lock().unwrap();
    assert!(log.iter().map(|(event, _)| *event).eq(1..=50));
    assert!(log.iter().skip(polled_inline).all(|(_, by)| *by != poller));
}

#[tokio::test]
async fn task_panic_does_not_reach_the_polling_thread() {
    let (sender, events) = unbounded_channel::<u32>();
    let mut events = events;
    let (alive, mut ended) = unbounded_channel::<()>();
    spawn(async move {
        let _alive = alive;
        events.recv().await;
        panic!("intentional test panic");
    });
    tokio::task::yield_now().await;
    on_other_thread(true, move || sender.send(7).unwrap());
    // The task and its captured state are dropped.
    assert_eq!(ended.recv().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_wakeup_is_lost() {
    let (sender, events) = unbounded_channel();
    let (done, mut done_receiver) = unbounded_channel();
    let log = Log::default();
    spawn(receive(events, Arc::clone(&log), done));
    let pollers: Vec<_> = (0..2)
        .map(|_| {
            let sender = sender.clone();
            thread::spawn(move || {
                for event in 0..5_000 {
                    with_inline_polling(|| event % 3 > 0, || sender.send(event).unwrap());
                }
            })
        })
        .collect();
    // A lost wakeup would leave the last events unprocessed.
    for _ in 0..10_000 {
        done_receiver.recv().await.unwrap();
    }
    for poller in pollers {
        poller.join().unwrap();
    }
}
