use super::*;
use std::collections::BTreeMap;

#[test]
fn behaves_like_a_b_tree_map() {
    let mut rng = fastrand::Rng::with_seed(1);
    let (mut map, mut model) = (PackedMap::default(), BTreeMap::<Vec<u8>, Vec<u8>>::new());
    for step in 0..3000 {
        let [key, probe] = [(); 2].map(|()| rng.u32(..300).to_string().into_bytes());
        let length = match rng.u8(..30) {
            0 => PAGE_BYTES_MAX + 1,
            1 => 0,
            _ => rng.usize(..1000),
        };
        let value = (rng.u8(..3) > 0).then(|| vec![rng.u8(..); length]);
        map.set(&key, value.as_deref());
        model.remove(&key);
        model.extend(value.map(|value| (key, value)));
        if step % 500 == 0 {
            map.retain(|(key, _)| key[0] != b'1');
            model.retain(|key, _| key[0] != b'1');
        }
        assert_eq!(map.get(&probe), model.get(&probe).map(Vec::as_slice));
        let expected = model
            .range(probe.clone()..)
            .map(|(key, value)| (&key[..], &value[..]));
        assert!(map.range_from(&probe).eq(expected), "step {step}");
    }
    model.keys().for_each(|key| map.set(key, None));
    assert!(map.pages.is_empty());
}

#[test]
fn small_records_share_pages_of_a_bounded_size() {
    let mut map = PackedMap::default();
    (0..1000u32).for_each(|key| map.set(&key.to_be_bytes(), Some(&[0; 100])));
    let sizes = PAGE_BYTES_MAX / 3..=PAGE_BYTES_MAX;
    assert!(map.pages.iter().all(|page| sizes.contains(&page.len())));
}
