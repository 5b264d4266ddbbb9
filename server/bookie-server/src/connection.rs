//! One client's connection: moves bytes between its socket and its [`Session`].
//!
//! Memory is bounded by not reading the socket while the connection has too many unanswered
//! requests or unsent bytes, or has adds in a full journal queue. Reads start only while little is
//! unsent, so a client that does not read its responses delays no other.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use hulse_bookie::node::{ReadCall, Session};
use hulse_bookkeeper_wire::Status;
use hulse_bookkeeper_wire::extensions::{IDENTITY_LEDGER, encode_identity};
use hulse_bookkeeper_wire::server::{Call, Operation, Read, Reply, Tag};
use hulse_journal::inline_poll::yield_if_inline;
use hulse_util::tls::{Acceptor, Socket};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::held_calls::{HeldCalls, LedgerChecks};
use crate::restore_checks::{RestoreChecks, StoreState, needs_restore_check};
use crate::server::Context;
use crate::store::{self, Inbox, Request};

/// Above this backlog over all connections, held writes included, those with unconfirmed writes stop
/// reading. One commit takes it all, so it is also limited to a segment, for which the disk has room.
const JOURNAL_BYTES_MAX: u64 = 24 * 1024 * 1024;
/// Unanswered requests at which a connection stops reading.
const PENDING_MAX: usize = 16 * 1024;
/// Unsent bytes at which a connection starts no more reads.
const OUTPUT_BYTES_FOR_READS: usize = 512 * 1024;
/// Unsent bytes at which a connection stops reading.
const OUTPUT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Limit on unsent bytes in the kernel's socket buffer.
const KERNEL_UNSENT_BYTES_MAX: u32 = 256 * 1024;
/// A connection's further long polls are refused.
const LONG_POLLS_MAX: usize = 16 * 1024;
/// A longer timeout of a long poll is shortened to this.
const LONG_POLL_TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// The input buffer doubles, within these limits, whenever a read fills it.
const INPUT_BYTES_MIN: usize = 16 * 1024;
const INPUT_BYTES_MAX: usize = 256 * 1024;
/// Slices per vectored write.
const SLICES_MAX: usize = 256;

/// How far the server's shutdown is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Serving,
    /// Connections read no more, and end once everything is answered.
    Draining,
    Closed,
}

struct Connection {
    context: Arc<Context>,
    number: u64,
    session: Session,
    held: HeldCalls,
    restore_checks: RestoreChecks,
    /// The client has asked for this bookie's identity.
    is_identified: bool,
    input: BytesMut,
    input_bytes: usize,
    inbox: Arc<Inbox>,
    replies: mpsc::UnboundedReceiver<store::Reply>,
    /// Each ends with the read to repeat.
    long_polls: JoinSet<ReadCall>,
    is_tls: bool,
    /// Set once `StartTls` is accepted, until the handshake.
    acceptor: Option<Acceptor>,
}

/// Serves a connection that is already counted in the context.
pub(crate) async fn serve(
    socket: TcpStream,
    peer: SocketAddr,
    number: u64,
    context: Arc<Context>,
    stage: watch::Receiver<Stage>,
) {
    // The connection works without these options.
    let _ = socket.set_nodelay(true);
    let _ = hulse_os_io::socket::limit_unsent(&socket, KERNEL_UNSENT_BYTES_MAX);
    let _ = hulse_os_io::socket::enable_keepalive(&socket);
    let (inbox, replies) = Inbox::new();
    let mut connection = Connection {
        held: HeldCalls::new(context.checks.clone()),
        restore_checks: RestoreChecks::default(),
        is_identified: false,
        context,
        number,
        session: Session::default(),
        input: BytesMut::new(),
        input_bytes: INPUT_BYTES_MIN,
        inbox,
        replies,
        long_polls: JoinSet::new(),
        is_tls: false,
        acceptor: None,
    };
    match connection.run(socket.into(), stage).await {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(%peer, "closing a connection: {error}");
        }
        Err(error) => tracing::debug!(%peer, "a connection ended: {error}"),
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.context.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Connection {
    async fn run(
        &mut self,
        mut socket: Socket,
        mut stage: watch::Receiver<Stage>,
    ) -> io::Result<()> {
        let mut closing = stage.clone();
        let mut draining = pin!(async { _ = stage.wait_for(|it| *it != Stage::Serving).await });
        let mut closed = pin!(async { _ = closing.wait_for(|it| *it == Stage::Closed).await });
        // Without it, clients that have no certificate could keep all connections occupied.
        let tls_timeout = self.context.settings.tls_timeout;
        let mut tls_deadline = pin!(tokio::time::sleep(tls_timeout));
        // Also false after the client's last byte.
        let mut accepts_requests = true;
        loop {
            while let Ok(reply) = self.replies.try_recv() {
                self.on_reply(reply);
            }
            self.flush(&mut socket)?;
            self.submit();
            let unsent = self.session.output().remaining();
            if unsent == 0 && self.pending() == 0 && !accepts_requests {
                return Ok(());
            }
            if unsent == 0
                && let Some(acceptor) = self.acceptor.take()
            {
                let handshake = timeout(tls_timeout, acceptor.accept(socket.into_tcp()));
                socket = Box::pin(handshake).await??.into();
                self.is_tls = true;
            }
            let wants_input = accepts_requests && unsent < OUTPUT_BYTES_MAX && self.has_capacity();
            let generations = self
                .context
                .checks
                .as_deref()
                .map(LedgerChecks::generations);
            yield_if_inline().await;
            tokio::task::coop::consume_budget().await;
            tokio::select! {
                biased;
                () = &mut draining, if accepts_requests => accepts_requests = false,
                () = &mut closed, if !accepts_requests => return Ok(()),
                () = &mut tls_deadline, if self.context.settings.requires_tls && !self.is_tls => {
                    return Err(io::Error::other("the client has not started TLS in time"));
                }
                Some(reply) = self.replies.recv() => self.on_reply(reply),
                Some(released) = self.held.released(self.is_identified) => {
                    for (call, verdict) in released {
                        match verdict {
                            Ok(()) => self.serve_call(call),
                            Err(status) => self.session.refuse(call, status),
                        }
                    }
                }
                Some((state, calls)) = self.restore_checks.released(generations) => {
                    self.on_store_compared(state, calls);
                }
                Some(Ok(call)) = self.long_polls.join_next() => {
                    self.session.read(call.tag, call.read, None);
                }
                ready = socket.writable(), if unsent > 0 => ready?,
                ready = socket.readable(), if wants_input => {
                    ready?;
                    accepts_requests = self.receive(&mut socket)?;
                }
            }
        }
    }

    fn pending(&self) -> usize {
        self.session.pending() + self.held.count() + self.restore_checks.count()
    }

    fn has_capacity(&self) -> bool {
        let held_bytes = self.context.checks.as_ref().map_or(0, |it| it.held_bytes());
        let bytes_max = JOURNAL_BYTES_MAX.min(self.context.settings.segment_bytes.into());
        // Only a connection with unconfirmed writes is woken when the backlog shrinks.
        let is_journal_full = self.session.unconfirmed() + self.held.count() > 0
            && self.context.journal.backlog_bytes() + held_bytes > bytes_max;
        !is_journal_full && self.pending() < PENDING_MAX && self.acceptor.is_none()
    }

    /// Reads once and queues the complete requests. Returns false at the end of the stream.
    fn receive(&mut self, socket: &mut Socket) -> io::Result<bool> {
        // Growing moves an incomplete frame. Decoding has reserved the rest of a large one.
        if self.input.len() <= INPUT_BYTES_MIN && self.spare_input() < INPUT_BYTES_MIN / 2 {
            self.input.reserve(self.input_bytes);
        }
        let spare = self.spare_input();
        match socket.try_read_buf(&mut self.input) {
            Ok(0) => return Ok(false),
            Ok(count) if count == spare => {
                self.input_bytes = (self.input_bytes * 2).min(INPUT_BYTES_MAX);
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
            Err(error) => return Err(error),
        }
        let (filled, bytes_max) = (self.input.len(), self.context.settings.frame_bytes_max);
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        while let Some(call) = Call::decode(&mut self.input, bytes_max).map_err(invalid)? {
            self.on_call(call);
        }
        if filled > 2 * INPUT_BYTES_MAX && self.input.is_empty() {
            // A large frame's buffer is not kept.
            self.input = BytesMut::new();
        }
        Ok(true)
    }

    fn spare_input(&self) -> usize {
        self.input.capacity() - self.input.len()
    }

    fn on_call(&mut self, call: Call) {
        let context = &self.context;
        let is_read = matches!(
            call.operation,
            Operation::Read(_) | Operation::FencingRead(..)
        );
        let result = match (&call.operation, &context.checks) {
            (Operation::StartTls, _) => self.start_tls(),
            (Operation::Authenticate, _) => Ok(Reply::Done),
            _ if context.settings.requires_tls && !self.is_tls => Err(Status::UNAUTHORIZED),
            (Operation::Read(_), Some(checks)) if call.tag.ledger == IDENTITY_LEDGER => {
                self.is_identified = true;
                Ok(Reply::Entry(encode_identity(checks.identity()), None))
            }
            // Other clients know nothing of a restore, and could read an older ledger's entries.
            _ if is_read && !self.is_identified && context.mode.is_suspended() => {
                return self.session.refuse(call, Status::UNKNOWN_LEDGER_STATE);
            }
            _ if self.is_identified && needs_restore_check(&call, &context.lookup) => {
                return self.restore_checks.hold(call);
            }
            _ => match self.held.pass(call, self.is_identified) {
                Some(call) => return self.serve_call(call),
                None => return,
            },
        };
        call.tag.respond(result, self.session.output());
    }

    fn on_store_compared(&mut self, state: StoreState, calls: Vec<Call>) {
        if state == StoreState::InDoubt {
            // The witness looks at the store now, and suspends the cluster if it is older.
            self.context.changed.notify_one();
        }
        for call in calls {
            if !state.allows(&call) {
                // Clients take an I/O error for a bad copy, and an unknown state for lost entries.
                self.session.refuse(call, Status::READ_ONLY);
            } else if let Some(call) = self.held.pass(call, self.is_identified) {
                self.serve_call(call);
            }
        }
    }

    fn serve_call(&mut self, Call { tag, operation }: Call) {
        let settings = &self.context.settings;
        let limit = |read| match read {
            Read::Batch {
                count_max,
                bytes_max,
            } => Read::Batch {
                count_max,
                bytes_max: bytes_max.min(settings.batch_read_bytes_max),
            },
            read => read,
        };
        let result = match operation {
            Operation::StartTls | Operation::Authenticate => unreachable!("they never wait"),
            Operation::Write(write) => return self.session.write(tag, write),
            Operation::Read(read) => return self.session.read(tag, limit(read), None),
            Operation::FencingRead(key, read) => {
                return self.session.read(tag, limit(read), Some(key));
            }
            Operation::BookieInfo => {
                let space = self.context.disk_monitor.space();
                Ok(Reply::BookieInfo(space.total_bytes, space.free_bytes))
            }
            Operation::Invalid(status) => Err(status),
        };
        tag.respond(result, self.session.output());
    }

    fn start_tls(&mut self) -> Result<Reply, Status> {
        // Plain bytes after this request must not pass for the encrypted client's.
        let is_idle = self.input.is_empty() && self.pending() == 0 && self.long_polls.is_empty();
        let acceptor = self.context.acceptor.clone();
        self.acceptor = acceptor.filter(|_| is_idle && !self.is_tls);
        match self.acceptor {
            Some(_) => Ok(Reply::Done),
            None => Err(Status::BAD_REQUEST),
        }
    }

    fn on_reply(&mut self, reply: store::Reply) {
        match reply {
            store::Reply::Written(results) => self.session.on_written(results),
            store::Reply::Read(results) => {
                for ReadCall { tag, read } in self.session.on_read(results) {
                    self.start_long_poll(tag, read);
                }
            }
            store::Reply::Deleted => {}
        }
    }

    fn start_long_poll(&mut self, tag: Tag, mut read: Read) {
        if self.long_polls.len() >= LONG_POLLS_MAX {
            return tag.respond(Err(Status::TOO_MANY_REQUESTS), self.session.output());
        }
        let Read::LongPoll {
            previous_lac,
            timeout: wanted,
            ..
        } = &mut read
        else {
            unreachable!("only long polls wait");
        };
        let (lac, limit) = (*previous_lac, std::mem::take(wanted));
        let context = Arc::clone(&self.context);
        self.long_polls.spawn(async move {
            let wait = context.long_polls.wait(&context.lookup, tag.ledger, lac);
            // After a timeout the client gets the current LAC too.
            let _ = timeout(limit.min(LONG_POLL_TIMEOUT_MAX), wait).await;
            ReadCall { tag, read }
        });
    }

    /// Passes the queued requests to the journal's threads.
    fn submit(&mut self) {
        let mut requests = Vec::new();
        let writes = self.session.take_writes();
        if !writes.is_empty() {
            let queue = &self.context.metrics.journal_queue;
            queue.fetch_add(writes.len() as u64, Ordering::Relaxed);
            requests.push(Request::Writes(writes, Instant::now()));
        }
        if self.session.output().remaining() < OUTPUT_BYTES_FOR_READS {
            let reads = self.session.take_reads();
            if !reads.is_empty() {
                requests.push(Request::Reads(reads, Instant::now(), self.number));
            }
        }
        if !requests.is_empty() {
            let inbox = Arc::clone(&self.inbox);
            self.context.journal.send(requests, inbox);
        }
    }

    /// Writes as much as the socket takes.
    fn flush(&mut self, socket: &mut Socket) -> io::Result<()> {
        let output = self.session.output();
        while output.has_remaining() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = output.chunks_vectored(&mut slices);
            match socket.try_write_vectored(&slices[..count]) {
                Ok(0) => break,
                Ok(written) => output.advance(written),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
