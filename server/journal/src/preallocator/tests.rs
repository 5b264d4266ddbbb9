use super::*;

#[test]
fn zero_fill_is_skipped_under_heavy_load() {
    assert_eq!(allocation_mode(None), Preallocation::ZeroFill);
    assert_eq!(
        allocation_mode(Some(Duration::from_secs(1))),
        Preallocation::Fallocate
    );
    assert_eq!(
        allocation_mode(Some(Duration::from_secs(60))),
        Preallocation::ZeroFill
    );
}

#[test]
fn full_disk_is_retried_every_second_and_logged_once() {
    let begin = Instant::now();
    let full = || Err(LogError::Full("no space".into()));
    let (mut preallocator, mut tries, mut logged) = (Preallocator::default(), 0, Vec::new());
    // One request per millisecond; space becomes available after ten seconds.
    for call in 0..=10_000 {
        let now = begin + Duration::from_millis(call);
        let outcome = preallocator.handle_request(now, |_| {
            tries += 1;
            if call < 10_000 { full() } else { Ok(true) }
        });
        match outcome {
            Outcome::Failed(_) | Outcome::Recovered => logged.push((call, outcome)),
            _ => {}
        }
    }
    assert_eq!(tries, 11);
    let fails = Outcome::Failed(LogError::Full("no space".into()));
    assert_eq!(logged, [(0, fails), (10_000, Outcome::Recovered)]);
}
