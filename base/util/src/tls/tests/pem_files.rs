//! PEM files as editors and `cat` leave them.

use super::*;

#[test]
fn no_certificate_of_a_file_is_lost_silently() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("trust.pem");
    let read = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        files::certificates(&path).map(|all| Vec::from_iter(all.iter().map(|der| der[0])))
    };
    let [first, second] = [1, 2].map(|byte| pem("CERTIFICATE", &[byte]));
    let marked = format!("\u{feff}{first}{second}");
    for bytes in [
        Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes)),
        marked.into(),
        format!("{first}\u{feff}{second}").into(),
        format!("{}{second}", first.trim()).into(),
        format!("{}\u{feff}{second}", first.trim()).into(),
        format!("{first}  {}", second.replace('\n', "\r\n\t")).into(),
    ] {
        assert_eq!(read(&bytes), Ok(vec![1, 2]));
        assert_eq!(read_pem(&path), Ok(format!("{first}{second}")));
        assert_refused(require_plain_pem(&path), "byte order mark");
    }
    for unreadable in [
        pem("TRUSTED CERTIFICATE", &[2]),
        format!("issuer: {second}"),
        second[1..].to_owned(),
    ] {
        assert_refused(
            read(format!("{first}{unreadable}").as_bytes()),
            "only 1 of its 2",
        );
    }
    let commented = format!("subject=CN = é\n{first}# {}", second.replace('\n', "\n# "));
    assert_eq!(read(commented.as_bytes()), Ok(vec![1]));
    assert_eq!(require_plain_pem(&path), Ok(()));
}

#[test]
fn a_key_may_follow_its_certificate_without_a_line_break() {
    let (_directory, ca) = authority();
    let server = ca.server_settings();
    let [certificate, key] = [&server.certificate, &server.key].map(|it| read_pem(it).unwrap());
    fs::write(&server.key, format!("{}{key}", certificate.trim())).unwrap();
    Acceptor::new(&server).unwrap();
}

#[test]
fn a_certificate_in_another_encoding_is_not_skipped() {
    let (_directory, ca) = authority();
    let (path, text) = (ca.certificate_path(), ca.issuer.pem());
    let [pkcs7, cms] = ["PKCS7", "CMS"].map(|label| pem(label, &[1]).into_bytes());
    for other in [ca.issuer.der().to_vec(), pkcs7, cms] {
        for parts in [[text.as_bytes(), &other], [&other, text.as_bytes()]] {
            fs::write(&path, parts.join(&b'\n')).unwrap();
            assert_refused(files::certificates(&path), "convert that part");
        }
    }
}
