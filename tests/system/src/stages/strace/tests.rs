use super::*;

const WRITE: &str = r#"21 1.1 pwritev(14</d/0001.seg>, [{iov_base="HuRe\1", iov_len=56}], 1) = 56"#;
const SYNC: &str = "21 1.2 fdatasync(14</d/0001.seg>) = 0";
const SYNC_BEGINS: &str = "21 1.2 fdatasync(14</d/0001.seg> <unfinished ...>";
const SYNC_ENDS: &str = "21 1.4 <... fdatasync resumed>) = 0";
const RECEIPT: &str = r#"12 1.5 writev(15<socket:[88]>, [{iov_base="\0\0\0\35\0\0\0\31\10\7:\25\10\1\20\0", iov_len=33}], 1) = 33"#;

#[test]
fn a_receipt_before_its_sync_is_noticed() {
    let check = |lines: &[&str]| check_trace(&lines.join("\n")).ok();
    assert_eq!(check(&[WRITE, SYNC, RECEIPT]), Some(1));
    assert_eq!(check(&[WRITE, SYNC_BEGINS, SYNC_ENDS, RECEIPT]), Some(1));
    assert_eq!(check(&[WRITE, RECEIPT, SYNC]), None);
    assert_eq!(check(&[WRITE, SYNC_BEGINS, RECEIPT, SYNC_ENDS]), None);
    // A sync that began before the write does not cover it.
    assert_eq!(check(&[SYNC_BEGINS, WRITE, SYNC_ENDS, RECEIPT]), None);
    assert_eq!(
        check(&[SYNC_BEGINS, WRITE, SYNC_ENDS, SYNC, RECEIPT]),
        Some(1)
    );
}
