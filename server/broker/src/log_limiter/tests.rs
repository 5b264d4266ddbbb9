use crate::log_limiter::LogLimiter;
use hulse_model::Instant;
use std::time::Duration;

#[test]
fn suppressed_lines_are_counted_and_reported_later() {
    let mut limiter = LogLimiter::default();
    let mut lines = Vec::new();
    let mut log = |at: u64, texts: u32| {
        let now = Instant::default().after(Duration::from_millis(at));
        let texts = (0..texts).map(|text| text.to_string());
        limiter.log(now, texts, |line| lines.push(line.to_owned()));
        std::mem::take(&mut lines)
    };
    assert_eq!(log(0, 2), ["0", "1"]);
    assert_eq!(log(400, 40).len(), 18);
    assert_eq!(log(999, 1), [""; 0]);
    assert_eq!(
        log(1000, 1),
        ["23 more lines of this kind were suppressed", "0"]
    );
    assert_eq!(log(5000, 1), ["0"]);
}
