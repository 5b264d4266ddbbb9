use super::{StreamError, StreamingBody};
use axum::body::{Body, to_bytes};
use std::io;

#[tokio::test]
async fn writer_gets_backpressure_and_reader_gets_everything() {
    let (mut writer, body) = StreamingBody::new();
    let line = "x".repeat(1000);
    let writing = tokio::spawn(async move {
        for _ in 0..1000 {
            writer.write(&line).await.unwrap();
        }
        writer.finish(Ok(())).await;
    });
    tokio::task::yield_now().await;
    assert!(
        !writing.is_finished(),
        "the writer must wait for the reader"
    );
    let all = to_bytes(Body::new(body), usize::MAX).await.unwrap();
    assert_eq!(all.len(), 1_000_000);
}

#[tokio::test]
async fn failure_reaches_reader_and_disconnect_reaches_writer() {
    let (mut writer, body) = StreamingBody::new();
    writer.write("{").await.unwrap();
    let broken = StreamError::Failed(io::ErrorKind::TimedOut);
    writer.finish(Err(broken)).await;
    assert!(to_bytes(Body::new(body), usize::MAX).await.is_err());

    let (mut writer, body) = StreamingBody::new();
    drop(body);
    let long = "x".repeat(100_000);
    assert!(matches!(
        writer.write(&long).await,
        Err(StreamError::Disconnected)
    ));
}
