//! One WebSocket, from its upgrade to its close.

use crate::connections::CallerClient;
use crate::json::BASE64;
use crate::memory::{Account, Metered};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine;
use futures_util::{FutureExt, SinkExt, StreamExt};
use hulse_broker::handle::BrokerStage;
use hulse_client::gateway::Io;
use hulse_client::{Error, ErrorKind};
use std::fmt::Display;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::BufStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_websockets::{CloseCode, Limits, Message, ServerBuilder, WebSocketStream};

/// The library reads 8 KiB and writes 32 frames at a time; these buffers save system calls.
const BUFFER_BYTES: usize = 32 * 1024;

/// No further text is queued while this much is unwritten.
const UNWRITTEN_BYTES_MAX: usize = 48 * 1024;

/// Reading stops at this many unwritten answers, such as pongs.
const UNWRITTEN_ANSWERS_MAX: usize = 64;

/// The messages that are read before the task writes and yields.
const READS_PER_POLL: usize = 256;

/// The time for the last messages and acks to be stored, and for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What fits in a close frame.
const REASON_BYTES_MAX: usize = 123;

/// Stands for a timer that is off.
const NEVER: Duration = Duration::from_secs(20 * 365 * 86_400);

/// The producer, consumer or reader behind a socket.
pub(crate) trait Endpoint: Send {
    fn accepts_text(&self) -> bool;

    /// Handles the client's text, and returns an immediate answer if there is one.
    fn handle_text(&mut self, text: &str) -> Result<Option<String>, Close>;

    /// The next text for the client. It is called again after each `handle_text`.
    fn poll_text(&mut self, cx: &mut Context<'_>) -> Poll<Result<String, Close>>;

    /// The memory of its messages.
    fn held_bytes(&self) -> usize;
}

/// Why the broker closes a socket.
#[derive(Clone)]
pub(crate) struct Close(CloseCode, String);

impl Close {
    pub fn new(code: CloseCode, reason: impl Display) -> Close {
        Close(code, reason.to_string())
    }

    pub fn invalid(reason: impl Display) -> Close {
        Close::new(CloseCode::INVALID_FRAME_PAYLOAD_DATA, reason)
    }
}

impl From<&Error> for Close {
    fn from(error: &Error) -> Close {
        match error.kind() {
            ErrorKind::Authorization => Close::new(CloseCode::POLICY_VIOLATION, error),
            _ => Close::new(CloseCode::INTERNAL_SERVER_ERROR, error),
        }
    }
}

/// The `Sec-WebSocket-Accept` for a `Sec-WebSocket-Key` (RFC 6455, section 4.2.2).
pub fn accept_key(key: &[u8]) -> String {
    let text = [key, b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"].concat();
    BASE64.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &text))
}

/// An open producer, consumer or reader that waits for its socket.
pub struct Session {
    client: CallerClient,
    endpoint: Box<dyn Endpoint>,
}

impl Session {
    pub(crate) fn new(client: CallerClient, endpoint: impl Endpoint + 'static) -> Session {
        let endpoint = Box::new(endpoint);
        Session { client, endpoint }
    }

    /// Serves a connection that has been upgraded, until either side closes it.
    pub async fn serve(self, stream: Box<dyn Io>) {
        let Session { client, endpoint } = self;
        let mut socket = Socket::new(&client, stream, endpoint);
        let close = socket.run(&client).await;
        let Socket {
            mut stream,
            endpoint,
            account,
            ..
        } = socket;
        drop(endpoint);
        if let Some(Close(code, reason)) = &close {
            if *code != CloseCode::GOING_AWAY {
                let peer = client.caller().peer;
                client
                    .gateway()
                    .warn(format!("closed the WebSocket of {peer}: {reason}"));
            }
            let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
            // This fails if the library has queued a close already.
            let _ = stream.start_send_unpin(Message::close(Some(*code), reason));
            stream.flush().now_or_never();
        }
        let closing = async {
            // First, so that a client which reconnects finds its acks stored and its place free.
            let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
            let _ = timeout(CLOSE_TIMEOUT, async {
                stream.close().await?;
                // Unread data would reset the connection, and the client could miss the reason.
                tokio::io::copy_buf(stream.get_mut(), &mut tokio::io::sink()).await?;
                Ok::<(), tokio_websockets::Error>(())
            })
            .await;
        };
        tokio::select! {
            biased;
            () = poll_fn(|cx| account.poll_evicted(cx)) => {}
            () = closing => {}
        }
    }
}

struct Socket {
    stream: WebSocketStream<BufStream<Box<dyn Io>>>,
    endpoint: Box<dyn Endpoint>,
    account: Arc<Account>,
    /// What was read since the last complete message.
    partial_bytes: Arc<AtomicUsize>,
    /// The read buffer keeps this size.
    largest_message: usize,
    /// What was queued since everything was last written.
    unwritten_bytes: usize,
    unwritten_answers: usize,
    active_at: Instant,
}

impl Socket {
    fn new(client: &CallerClient, stream: Box<dyn Io>, endpoint: Box<dyn Endpoint>) -> Socket {
        let partial_bytes = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&partial_bytes);
        let stream = Box::new(Metered::new(stream, move |bytes| {
            _ = counter.fetch_add(bytes, Relaxed)
        }));
        let stream = BufStream::with_capacity(BUFFER_BYTES, BUFFER_BYTES, stream as Box<dyn Io>);
        let max = client.gateway().broker.settings.websocket.frame_bytes_max;
        let limits = Limits::default().max_payload_len(Some(max));
        Socket {
            stream: ServerBuilder::new().limits(limits).serve(stream),
            endpoint,
            account: Arc::clone(client.account()),
            partial_bytes,
            largest_message: 0,
            unwritten_bytes: 0,
            unwritten_answers: 0,
            active_at: Instant::now(),
        }
    }

    /// Returns `None` if the client has closed the socket or is gone.
    async fn run(&mut self, client: &CallerClient) -> Option<Close> {
        let (broker, mut stage) = (&client.gateway().broker, client.gateway().stage.clone());
        let settings = &broker.settings.websocket;
        let [idle_timeout, ping_interval] = [settings.idle_timeout, settings.ping_interval]
            .map(|it| if it.is_zero() { NEVER } else { it });
        let lifetime = client.caller().expires_at.map_or(NEVER, |at| {
            Duration::from_millis(at.0.saturating_sub(broker.now().wall.0)).min(NEVER)
        });
        let (expiry, mut ping_at) = (sleep(lifetime), Instant::now() + ping_interval);
        tokio::pin!(expiry);
        let (code, reason) = loop {
            tokio::select! {
                biased;
                _ = stage.wait_for(|it| *it != BrokerStage::Serving) => {
                    break (CloseCode::GOING_AWAY, "the broker is stopping");
                }
                () = &mut expiry => break (CloseCode::POLICY_VIOLATION, "the credentials have expired"),
                () = sleep_until(ping_at.min(self.active_at + idle_timeout)) => {}
                close = poll_fn(|cx| self.exchange(cx).err().map_or(Poll::Pending, Poll::Ready)) => return close,
            }
            if self.active_at.elapsed() >= idle_timeout {
                break (
                    CloseCode::GOING_AWAY,
                    "idle for webSocketSessionIdleTimeoutMillis",
                );
            }
            if ping_at <= Instant::now() {
                ping_at = Instant::now() + ping_interval;
                if self.unwritten_bytes == 0 {
                    self.queue(Message::ping("PING")).ok()?;
                }
            }
        };
        Some(Close::new(code, reason))
    }

    /// Reads and writes what is ready, and has the task woken when there is more.
    fn exchange(&mut self, cx: &mut Context<'_>) -> Result<(), Option<Close>> {
        if self.account.poll_evicted(cx).is_ready() {
            let reason = "the slowest socket when webSocketPulsarClientMemoryLimitInMB was reached";
            return Err(Some(Close::new(CloseCode::SERVICE_OVERLOAD, reason)));
        }
        let mut reads = 0;
        while reads < READS_PER_POLL && self.may_read() && self.read(cx)? {
            reads += 1;
        }
        let has_unread = reads == READS_PER_POLL || !self.may_read();
        let queued_before = self.unwritten_bytes;
        while self.may_write()
            && let Poll::Ready(text) = self.endpoint.poll_text(cx)?
        {
            self.queue(Message::text(text))?;
        }
        let (has_progressed, has_unqueued) =
            (self.unwritten_bytes > queued_before, !self.may_write());
        if has_progressed {
            self.account.record_progress();
        }
        if has_progressed || reads > 0 {
            self.active_at = Instant::now();
        }
        if self
            .stream
            .poll_flush_unpin(cx)
            .map_err(|_| None)?
            .is_ready()
        {
            (self.unwritten_bytes, self.unwritten_answers) = (0, 0);
        }
        let inbound = self.partial_bytes.load(Relaxed).max(self.largest_message);
        self.account
            .set(inbound + self.endpoint.held_bytes() + self.unwritten_bytes);
        if has_unread && self.may_read() || has_unqueued && self.may_write() {
            cx.waker().wake_by_ref();
        }
        Ok(())
    }

    fn may_read(&self) -> bool {
        self.unwritten_answers < UNWRITTEN_ANSWERS_MAX && self.endpoint.accepts_text()
    }

    fn may_write(&self) -> bool {
        self.unwritten_bytes < UNWRITTEN_BYTES_MAX
    }

    /// Returns whether there was a message.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, Option<Close>> {
        let message = match self.stream.poll_next_unpin(cx) {
            Poll::Pending => return Ok(false),
            Poll::Ready(Some(Ok(message))) if !message.is_close() => message,
            Poll::Ready(Some(Err(tokio_websockets::Error::PayloadTooLong { max_len, .. }))) => {
                let reason =
                    format!("a message exceeds the {max_len} bytes of webSocketMaxTextFrameSize");
                return Err(Some(Close::new(CloseCode::MESSAGE_TOO_BIG, reason)));
            }
            Poll::Ready(_) => return Err(None),
        };
        let length = message.as_payload().len();
        if message.is_ping() || message.is_pong() {
            // The library has queued the pong. These can arrive within a message, so the count goes on.
            self.unwritten_answers += usize::from(message.is_ping());
            let rest = self.partial_bytes.load(Relaxed).saturating_sub(length + 6);
            self.partial_bytes.store(rest, Relaxed);
            return Ok(true);
        }
        self.partial_bytes.store(0, Relaxed);
        self.largest_message = self.largest_message.max(length);
        let binary = || Close::new(CloseCode::UNSUPPORTED_DATA, "messages must be text frames");
        if let Some(answer) = self
            .endpoint
            .handle_text(message.as_text().ok_or_else(binary)?)?
        {
            self.unwritten_answers += 1;
            self.queue(Message::text(answer))?;
        }
        Ok(true)
    }

    fn queue(&mut self, message: Message) -> Result<(), Option<Close>> {
        self.unwritten_bytes += message.as_payload().len();
        self.stream.start_send_unpin(message).map_err(|_| None)
    }
}
