//! The metrics page as text, piece by piece: the next piece is made when the one before is on its way, so a reader who is slow
//! or gone costs nothing but the numbers. Its length is known before, as that of any other page.

use super::lines::{Column, Kind, Part, Subjects, Value, write_label};
use axum::body::Bytes;
use http_body::{Frame, SizeHint};
use std::collections::{BTreeMap, btree_map};
use std::convert::Infallible;
use std::fmt::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::OwnedSemaphorePermit;

/// A piece ends after the line that makes it as long as this.
const PIECE_BYTES: usize = 64 * 1024;

/// What a line may take beyond that before a piece has to grow.
const LINE_BYTES: usize = 1024;

/// Counts what would be written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Length(u64);

/// A page on its way out.
pub struct MetricsText {
    subjects: Subjects,
    /// Those that are not begun; one that is done is dropped.
    columns: btree_map::IntoIter<(&'static str, Part), Column>,
    open: Option<Open>,
    /// What stands after all samples.
    end: Option<String>,
    /// What is still to be read.
    left: u64,
    /// Somebody else may read a page when it is dropped.
    _room: Option<OwnedSemaphorePermit>,
}

/// A column that is being written.
struct Open {
    name: (&'static str, Part),
    column: Column,
    at: usize,
    subject: usize,
}

impl MetricsText {
    /// The page of these samples; `length` is what the samples take as text.
    pub fn new(
        subjects: Subjects,
        columns: BTreeMap<(&'static str, Part), Column>,
        end: String,
        length: Length,
    ) -> MetricsText {
        MetricsText {
            subjects,
            columns: columns.into_iter(),
            open: None,
            left: length.0 + end.len() as u64,
            end: Some(end),
            _room: None,
        }
    }

    /// Keeps this until everything is read, or nobody wants to.
    pub fn with_room(self, room: OwnedSemaphorePermit) -> MetricsText {
        MetricsText {
            _room: Some(room),
            ..self
        }
    }

    /// Writes a line, or two where another name begins; `false`: there is none.
    fn write_next(&mut self, piece: &mut String) -> bool {
        loop {
            if let Some(open) = &mut self.open
                && let Some(value) = open.column.next(&mut open.at, &mut open.subject)
            {
                write_sample(&self.subjects, open.name, open.subject, value, piece);
                return true;
            }
            let before = self.open.take().map(|open| open.name.0);
            let Some((name, column)) = self.columns.next() else {
                return false;
            };
            if before != Some(name.0) {
                write_type(name.0, column.kind, piece);
            }
            self.open = Some(Open {
                name,
                column,
                at: 0,
                subject: 0,
            });
        }
    }
}

impl Iterator for MetricsText {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.end.as_ref()?;
        let mut piece = String::with_capacity(PIECE_BYTES + LINE_BYTES);
        while piece.len() < PIECE_BYTES {
            if !self.write_next(&mut piece) {
                piece.push_str(&self.end.take()?);
                break;
            }
        }
        self.left = self.left.saturating_sub(piece.len() as u64);
        Some(piece.into())
    }
}

impl http_body::Body for MetricsText {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.next().map(|piece| Ok(Frame::data(piece))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

/// The line before the samples of a name.
pub fn write_type(name: &str, kind: Kind, into: &mut impl Write) {
    let kind = match kind {
        Kind::Gauge => "gauge",
        Kind::Counter => "counter",
    };
    // Neither a string nor a length refuses anything.
    let _ = writeln!(into, "# TYPE {name} {kind}");
}

/// The line of a sample.
pub fn write_sample(
    subjects: &Subjects,
    (name, part): (&str, Part),
    subject: usize,
    value: Value,
    into: &mut impl Write,
) {
    let mut write = || -> fmt::Result {
        into.write_str(name)?;
        into.write_str("{cluster=\"")?;
        into.write_str(&subjects.cluster)?;
        into.write_str("\"")?;
        subjects.write_labels(subject, into)?;
        if let Some((label, text)) = part {
            write_label(label, text, into)?;
        }
        writeln!(into, "}} {value}")
    };
    let _ = write();
}

impl Write for Length {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 += text.len() as u64;
        Ok(())
    }
}
