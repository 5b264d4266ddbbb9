use super::*;

#[test]
fn glibc_versions_are_compared_as_numbers() {
    let symbols = "02 GLIBC_2.9\n03 GLIBC_2.34\n04 GLIBC_2.2.5\n05 GLIBC_PRIVATE\n06 GCC_4.2.0";
    assert_eq!(newest_glibc(symbols).unwrap(), 34);
}

#[test]
fn a_library_that_a_system_may_lack_is_refused() {
    assert!(newest_glibc("  NEEDED  libc.so.6").is_ok());
    assert!(newest_glibc("  NEEDED  libcrypto.so.3").is_err());
}
