//! What the journal's threads run.

use hulse_bookie::{Bookie, BookieReader, BookieReply, BookieRequest};

/// Request handling on top of a [`Bookie`]. Every request has exactly one reply.
pub trait Store: Send + 'static {
    /// What to restart after a fatal error, for messages.
    const PROGRAM: &'static str;
    /// A request.
    type Request: Send;
    /// A reply.
    type Reply: Send;
    /// The state of one reader thread.
    type Reader: Send;

    /// The entry storage, for its maintenance.
    fn bookie(&mut self) -> &mut Bookie;

    /// The state of a new reader thread.
    fn new_reader(&self) -> Self::Reader;

    /// Which thread handles a request.
    fn route(request: &Self::Request) -> Route;

    /// Handles requests with one sync. Replies to all appends in order, then to the others.
    fn step(&mut self, requests: Vec<Self::Request>) -> Vec<Self::Reply>;

    /// Handles a [`Route::Read`]. Also returns the size of the entries read.
    fn read(reader: &mut Self::Reader, request: Self::Request) -> (Option<Self::Reply>, usize);
}

/// Which thread handles a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The journal thread, which writes this many bytes.
    Append(u64),
    /// The journal thread, after the appends.
    Other,
    /// A reader thread. Reads with the same key stay on one thread, in their order.
    Read(u64),
}

impl Store for Bookie {
    const PROGRAM: &'static str = "broker";
    type Request = BookieRequest;
    type Reply = BookieReply;
    type Reader = BookieReader;

    fn bookie(&mut self) -> &mut Bookie {
        self
    }

    fn new_reader(&self) -> BookieReader {
        self.reader()
    }

    fn route(request: &BookieRequest) -> Route {
        match request {
            BookieRequest::Append { body, .. } => Route::Append(body.len() as u64),
            BookieRequest::Read { ledger, .. } => Route::Read(ledger.unsigned_abs()),
            _ => Route::Other,
        }
    }

    fn step(&mut self, requests: Vec<BookieRequest>) -> Vec<BookieReply> {
        Bookie::step(self, requests)
    }

    fn read(reader: &mut BookieReader, request: BookieRequest) -> (Option<BookieReply>, usize) {
        let reply = reader.handle_read(&request);
        let bytes = reply.as_ref().map_or(0, BookieReply::entry_bytes);
        (reply, bytes)
    }
}
