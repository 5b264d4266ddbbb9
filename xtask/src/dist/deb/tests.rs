#[test]
fn glibc_versions_are_compared_as_numbers() {
    let symbols = "02 GLIBC_2.9\n03 GLIBC_2.34\n04 GLIBC_2.2.5\n05 GLIBC_PRIVATE\n06 GCC_4.2.0";
    assert_eq!(super::newest_glibc(symbols), Some("2.34"));
}
