use super::*;
use std::io::BufRead;

const TEXT: &str = "key=wörld\nemoji=🦀\n";

/// Returns one byte at a time, and fails instead of ending, as a terminal would block.
struct Trickle<'a>(&'a [u8]);

impl Read for Trickle<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        into[0] = *self.0.split_off_first().ok_or(ErrorKind::WouldBlock)?;
        Ok(1)
    }
}

#[test]
fn every_saved_form_gives_the_same_text() {
    for (name, bytes) in saved_forms(TEXT) {
        assert_eq!(
            decode(&bytes).unwrap().trim_end(),
            TEXT.trim_end(),
            "{name}"
        );
        let mut streamed = Vec::new();
        (Reader::of_text(Trickle(&bytes)).read_to_end(&mut streamed)).unwrap_err();
        let streamed = clean(str::from_utf8(&streamed).unwrap());
        assert_eq!(streamed.trim_end(), TEXT.trim_end(), "{name}");
    }
}

#[test]
fn an_error_names_the_cause() {
    for (bytes, cause) in [
        (&b"a\nw\xf6rld"[..], "line 2 is not UTF-8"),
        (br"{\rtf1\ansi a}", "rich text"),
        (b"\x1f\x8b\x08\0\0", "not a text file"),
        (b"\xff\xfea\0b", "UTF-16"),
        (b"\xff\xfea\0\0\xd8b\0", "UTF-16"),
        (b"\xff\xfe\0\0\0\0\x11\0", "UTF-32"),
    ] {
        let error = decode(bytes).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(decode_lossy(b"# \xf6\r\na").unwrap(), "# \u{fffd}\na");
}

#[test]
fn bytes_without_a_mark_pass_unchanged_and_a_short_line_at_once() {
    for input in [&b"a\0b\0\xff\n"[..], b"a\n"] {
        let mut line = Vec::new();
        (Reader::of_bytes(Trickle(input)).read_until(b'\n', &mut line)).unwrap();
        assert_eq!(line, input);
    }
}
