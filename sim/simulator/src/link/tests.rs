use super::*;
use hulse_sim_io::SimRng;

const NETWORK: NetworkProfile = NetworkProfile {
    delay_min: Duration::from_micros(10),
    jitter: Duration::from_millis(2),
    splits_of_eight: 4,
};

#[test]
fn bytes_arrive_whole_and_in_order() {
    let rng = &mut SimRng::new(1);
    let mut stream = Stream::default();
    let mut instants = Vec::new();
    for number in 0..50_u8 {
        instants.extend(stream.send(Instant(0), Bytes::from(vec![number; 7]), &NETWORK, rng));
    }
    assert!(instants.is_sorted());
    assert!(instants.len() > 50, "some are split");
    let mut arrived = Vec::new();
    for _ in instants {
        let Some(Arrival::Bytes(bytes)) = stream.take() else {
            panic!("expected one fragment per arrival time")
        };
        arrived.extend_from_slice(&bytes);
    }
    let sent: Vec<u8> = (0..50_u8).flat_map(|number| [number; 7]).collect();
    assert_eq!(arrived, sent);
}

#[test]
fn aborted_stream_delivers_a_prefix_then_ends() {
    let mut lengths = std::collections::BTreeSet::new();
    for seed in 0..200 {
        let rng = &mut SimRng::new(seed);
        let mut stream = Stream::default();
        for number in 0..4_u8 {
            stream.send(Instant(0), Bytes::from(vec![number; 3]), &NETWORK, rng);
        }
        assert!(stream.abort(Instant(1), &NETWORK, rng).is_some());
        assert!(
            stream
                .send(Instant(1), Bytes::from_static(b"x"), &NETWORK, rng)
                .is_empty()
        );
        let mut arrived = Vec::new();
        loop {
            match stream.take() {
                Some(Arrival::Bytes(bytes)) => arrived.extend_from_slice(&bytes),
                Some(Arrival::End) => break,
                None => panic!("the end must always arrive"),
            }
        }
        let sent: Vec<u8> = (0..4_u8).flat_map(|number| [number; 3]).collect();
        assert!(sent.starts_with(&arrived));
        lengths.insert(arrived.len());
    }
    assert!(
        lengths.len() > 8,
        "expected varied break points: {lengths:?}"
    );
}
