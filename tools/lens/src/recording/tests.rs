use super::Recording;

fn read(bytes: &[u8]) -> Vec<Result<u64, String>> {
    let lines = Recording::new(bytes);
    let lines = lines.map(|line| line.map(|line| line.number).map_err(|e| e.to_string()));
    lines.collect()
}

#[test]
fn comments_and_the_marks_of_editors_are_skipped() {
    let text = "\u{feff}# note\r\n\r\n0 1 opened \r\n  1 1 C PING";
    assert_eq!(read(text.as_bytes()), [Ok(3), Ok(4)]);
}

#[test]
fn an_error_names_its_line_and_ends_the_recording() {
    let lines = read(b"0 1 opened\n1 1 C PUNG\n2 1 C PING\n");
    assert_eq!(lines, [Ok(1), Err("line 2: unknown command PUNG".into())]);
    for (bytes, cause) in [
        (&b"\xff\xfe0\0 \0"[..], "not UTF-8"),
        (b"0\0 \0\n\0", "not UTF-8"),
        (b"# note\r0 1 opened\r", "carriage return"),
        (b"hello", "expected milliseconds"),
    ] {
        let error = read(bytes).remove(0).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_cut_within_an_entry_is_not_a_bad_checksum() {
    let entry = hulse_pulsar_wire::entry::encode_entry(&Default::default(), b"payload");
    let mut text = "0 1 opened\n1 1 C SEND producer_id=1 sequence_id=0 + ".to_owned();
    hulse_transcript::command::push_hex(&mut text, &entry);
    assert_eq!(read(text.as_bytes()), [Ok(1), Ok(2)]);
    for length in 12..text.len() {
        let expected = [Ok(1), Err("the recording ends within line 2".into())];
        assert_eq!(read(&text.as_bytes()[..length]), expected, "{length}");
    }
}
