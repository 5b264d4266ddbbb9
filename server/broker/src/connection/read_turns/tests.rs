use super::{BYTES_PER_TURN, ReadTurn, ReadTurns};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

async fn read_one_turn(turn: &mut ReadTurn, turns: &ReadTurns, caller: &str) {
    turn.record_read(BYTES_PER_TURN - 1, turns, caller);
    assert!(!turn.is_over());
    turn.record_read(1, turns, caller);
    assert!(turn.is_over());
    turn.begin_next().await;
}

#[tokio::test]
async fn more_connections_give_a_caller_no_more_turns() {
    let (turns, taken) = (Arc::new(ReadTurns::new(1)), Arc::new(AtomicUsize::new(0)));
    for _ in 0..100 {
        let (turns, taken) = (Arc::clone(&turns), Arc::clone(&taken));
        tokio::spawn(async move {
            let mut turn = ReadTurn::default();
            loop {
                read_one_turn(&mut turn, &turns, "greedy").await;
                taken.fetch_add(1, Relaxed);
            }
        });
    }
    let neighbour = tokio::spawn(async move {
        let mut turn = ReadTurn::default();
        for _ in 0..200 {
            read_one_turn(&mut turn, &turns, "neighbour").await;
        }
        taken.load(Relaxed)
    });
    let taken_meanwhile = neighbour.await.unwrap();
    assert!((100..400).contains(&taken_meanwhile), "{taken_meanwhile}");
}
