use super::*;
use futures_util::{FutureExt, stream};

/// The parts of 3, 1 and 4 bytes that were sent, and the result.
fn split_all(chunks: &[Result<&'static str, ()>]) -> (Vec<Bytes>, Result<(), ()>) {
    let channels = [0..3, 3..4, 4..8].map(|range| {
        let (sender, receiver) = oneshot::channel();
        (Part { range, sender }, receiver)
    });
    let (parts, receivers): (Vec<_>, Vec<_>) = channels.into_iter().unzip();
    let body = stream::iter(chunks.iter().map(|chunk| chunk.map(Bytes::from)));
    let result = split(body, &mut parts.into_iter()).now_or_never().unwrap();
    let sent = receivers.into_iter().flat_map(|mut it| it.try_recv());
    (sent.flatten().collect(), result)
}

#[test]
fn parts_do_not_depend_on_the_chunks_of_the_response() {
    let chunks = ["a", "", "bcde", "fgh"].map(Ok);
    for chunks in [&chunks[..], &[Ok("abcdefgh")]] {
        assert_eq!(split_all(chunks).0, ["abc", "d", "efgh"]);
    }
}

#[test]
fn a_short_or_failed_response_keeps_its_complete_parts() {
    assert_eq!(split_all(&[Ok("abc")]).0, ["abc", "", ""]);
    let (sent, result) = split_all(&[Ok("abcde"), Err(())]);
    assert_eq!((sent, result), (vec!["abc".into(), "d".into()], Err(())));
}
