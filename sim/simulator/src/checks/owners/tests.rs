use super::*;

#[test]
fn only_overlapping_leases_of_different_brokers_are_a_violation() {
    let bundle = |range: &str| Bundle::parse(&format!("t/n/{range}")).unwrap();
    let whole = bundle("0x00000000_0xffffffff");
    let (low, high) = (
        bundle("0x00000000_0x80000000"),
        bundle("0x80000000_0xffffffff"),
    );
    assert_eq!(check_leases(&[(1, &low), (2, &high)]), Ok(()));
    assert_eq!(check_leases(&[(1, &whole), (1, &low)]), Ok(()));
    assert_eq!(
        check_leases(&[(1, &whole), (2, &low)]).unwrap_err().check,
        CHECK
    );
}
