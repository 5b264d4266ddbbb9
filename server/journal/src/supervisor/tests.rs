use crate::supervisor::Supervisor;

#[tokio::test]
async fn thread_panic_is_fatal_and_reports_its_message() {
    let supervisor = Supervisor::default();
    let thread = supervisor
        .spawn("hulse-shard-7", || panic!("Invariant: two and two"))
        .unwrap();
    let reason = supervisor.failed().await;
    assert!(
        reason.contains("hulse-shard-7") && reason.contains("Invariant: two and two"),
        "{reason}"
    );
    thread.join().unwrap();
}

#[tokio::test]
async fn first_failure_is_reported() {
    let supervisor = Supervisor::default();
    supervisor.fail("the disk".to_owned());
    supervisor.fail("everything after it".to_owned());
    assert_eq!(supervisor.failed().await, "the disk");
}
