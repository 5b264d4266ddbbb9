use super::unbounded;
use std::sync::Arc;

#[test]
fn a_message_that_races_with_the_drop_of_the_receiver_is_dropped() {
    for _ in 0..300 {
        let (sender, mut receiver) = unbounded();
        let message = Arc::new(());
        std::thread::scope(|scope| {
            scope.spawn(|| while sender.send(Arc::clone(&message)).is_ok() {});
            while receiver.try_recv().is_err() {
                std::thread::yield_now();
            }
            drop(receiver);
        });
        assert_eq!(Arc::strong_count(&message), 1);
    }
}
