//! Handles that outlive the runtime of their client fail as after a close.

use crate::client::support::*;
use hulse_client::{Client, ErrorKind, Memory, Staging};
use tokio::runtime::Runtime;

/// Runs `open` with a client on a runtime of its own, and ends that runtime.
fn on_ended_runtime<T: Send>(it: &Fixture, open: impl AsyncFnOnce(Client) -> T + Send) -> T {
    let run = || {
        let runtime = Runtime::new().unwrap();
        runtime.block_on(async { open(builder(&it.url).connect().await.unwrap()).await })
    };
    std::thread::scope(|scope| scope.spawn(run).join().unwrap())
}

#[test]
fn sends_fail() {
    run(async |it| {
        let (producer, queued) = on_ended_runtime(it, async |client| {
            let producer = client.producer(it.topic("t")).batching(batches(10));
            let producer = producer.create().await.unwrap();
            let queued = producer.try_send("0").unwrap();
            (producer, queued)
        });
        assert_eq!(kind(queued.await), ErrorKind::Closed);
        assert_eq!(kind(producer.send("1").await), ErrorKind::Closed);
        assert_eq!(kind(producer.flush().await), ErrorKind::Closed);
    });
}

#[test]
fn receives_fail() {
    run(async |it| {
        let (consumers, reader) = on_ended_runtime(it, async |client| {
            let staging = Staging::new(Memory::limit(1 << 40));
            let consumers = [
                consumer(&client, &it.topic("t")),
                consumer(&client, &it.topic("staged")).staging(staging),
                client.consumer("s").pattern(it.topic("none.*")),
            ];
            let consumers = futures_util::future::try_join_all(consumers.map(|it| it.subscribe()));
            let reader = client.reader(it.topic("t")).open().await.unwrap();
            (consumers.await.unwrap(), reader)
        });
        for consumer in consumers {
            assert_eq!(kind(consumer.receive().await), ErrorKind::Closed);
        }
        assert_eq!(kind(reader.receive().await), ErrorKind::Closed);
        assert_eq!(kind(reader.receive_available().await), ErrorKind::Closed);
    });
}

#[test]
fn a_view_gives_no_old_value() {
    run(async |it| {
        let producer = it.producer("t").create().await.unwrap();
        producer.message("0").key("k").send().await.unwrap();
        let open = async |client: Client| client.table_view(it.topic("t")).open().await.unwrap();
        let mut view = on_ended_runtime(it, open);
        assert_eq!(kind(view.get("k")), ErrorKind::Closed);
        assert_eq!(kind(view.snapshot()), ErrorKind::Closed);
        assert_eq!(kind(view.refresh().await), ErrorKind::Closed);
        assert_eq!(kind(view.changed().await), ErrorKind::Closed);
    });
}
