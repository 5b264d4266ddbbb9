use super::*;

fn ids(first: i64, last: i64, transaction: Option<u64>) -> IdUse {
    IdUse {
        name: "p\0 1".into(),
        first,
        last,
        transaction: TxnId::from_wire(None, transaction),
        order: IdOrder::Rising,
    }
}

fn after_aborts(claims: &Claims, first: i64, last: i64) -> Reuse {
    claims.check(&ids(first, last, None), i64::MAX, |_| SendState::Gone)
}

#[test]
fn ids_with_gaps_make_one_claim() {
    let mut claims = Claims::default();
    for id in [10, 20, 30] {
        claims.record(&ids(id, id, Some(1)), Some(id - 10));
    }
    assert_eq!(claims.count, 1);
    assert_eq!(after_aborts(&claims, 10, 30), Reuse::Free);
    assert_eq!(after_aborts(&claims, 0, 0), Reuse::Duplicate);
}

#[test]
fn the_extreme_ids_can_be_claimed_and_taken() {
    let mut claims = Claims::default();
    claims.record(&ids(i64::MIN, i64::MAX, Some(1)), None);
    assert_eq!(after_aborts(&claims, i64::MIN, i64::MAX), Reuse::Free);
    for id in [i64::MIN, i64::MAX] {
        claims.record(&ids(id, id, None), Some(i64::MAX));
        assert_eq!(after_aborts(&claims, id, id), Reuse::Duplicate);
    }
}

#[test]
fn no_aborted_id_becomes_a_duplicate_at_the_limit() {
    let mut claims = Claims::default();
    let last = 2 * CLAIMS_MAX as i64;
    for id in 0..=last {
        claims.record(&ids(id, id, Some(id as u64)), Some(id - 1));
        assert!(claims.count <= CLAIMS_MAX + 1);
    }
    assert!((0..=last).all(|id| after_aborts(&claims, id, id) != Reuse::Duplicate));
    assert_eq!(after_aborts(&claims, 0, 0), Reuse::Uncertain);
    assert_eq!(after_aborts(&claims, last, last), Reuse::Free);

    let mut restored = Claims::default();
    claims.encode().for_each(|name| restored.restore(&name));
    assert_eq!(restored, claims);
}
