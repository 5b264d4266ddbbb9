//! Plays the clients' half of a recording against a broker, and reports where the broker's half
//! differs.
//!
//! Lines are processed in order. A client's frame is sent, and a broker's frame is awaited, so
//! nothing is sent before the replies that preceded it in the recording. `inbox` finds the frame
//! that corresponds to a recorded one, `compare` decides whether they differ, `ids` translates
//! message ids, and `link` is a connection.

mod compare;
mod ids;
mod inbox;
mod link;
#[cfg(test)]
mod tests;

use crate::describe::{command_name, invalid_reason};
use crate::record::{RecordError, parse_target};
use crate::recording::{NumberedLine, ReadError};
use crate::relay::encode_frame;
use crate::upstream::Upstream;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{BaseCommand, CommandLookupTopicResponse};
use hulse_transcript::{Endpoint, LineEvent, print_command};
use hulse_util::credentials::Credentials;
use hulse_util::tls::Connector;
use ids::Ids;
use inbox::Inbox;
use link::{Event, Link};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until, timeout_at};

/// The longest pause between two lines, unless the replay runs in real time. Pauses order the
/// commands of different connections that have no reply.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The longest recorded pause that is waited for.
const GAP_MAX: Duration = Duration::from_secs(3600);

/// Settings of a replay.
#[derive(Clone, Debug, Default)]
pub struct ReplaySettings {
    /// The broker, `pulsar://host:port` or `pulsar+ssl://host:port`.
    pub to: String,
    /// Used for a `pulsar+ssl://` broker.
    pub tls: Connector,
    /// Presented on every connection, because a recording has no credentials.
    pub credentials: Credentials,
    /// Checks the addresses that lookups return.
    pub named: Option<std::sync::Arc<hulse_connection::named_broker::NamedBroker>>,
    /// How much later than in the recording a frame may arrive.
    pub timeout: Duration,
    /// Whether to keep long pauses.
    pub is_real_time: bool,
}

/// The reason a replay stopped.
#[derive(Debug, Error)]
pub enum ReplayError {
    /// The broker URL is invalid.
    #[error(transparent)]
    Url(#[from] RecordError),
    /// The recording cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A client's frame cannot be encoded.
    #[error("line {0} cannot be sent: {1}")]
    InvalidFrame(u64, String),
    /// The broker cannot be reached, or it sends more than can be held.
    #[error(transparent)]
    Broker(#[from] io::Error),
}

/// A difference between the recording and the replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The line that was being played.
    pub line: u64,
    /// The connection's number in the recording.
    pub connection: u32,
    /// What differs.
    pub text: String,
    /// The recorded command.
    pub recorded: Option<String>,
    /// The command in the replay.
    pub replayed: Option<String>,
}

/// Totals of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplaySummary {
    /// Frames sent.
    pub sent: u64,
    /// Recorded frames of the broker that arrived the same.
    pub matched: u64,
    /// Differences.
    pub differences: u64,
    /// Frames that were not played, as the result of an earlier difference.
    pub skipped: u64,
}

/// Plays a recording, and passes each difference to `report` as it is found.
///
/// # Errors
/// The recording cannot be read or sent, or the broker cannot be reached.
pub async fn replay(
    settings: &ReplaySettings,
    recording: &mut dyn Iterator<Item = Result<NumberedLine, ReadError>>,
    report: &mut dyn FnMut(Difference),
) -> Result<ReplaySummary, ReplayError> {
    let (sender, events) = unbounded_channel();
    let is_tls = settings.to.starts_with("pulsar+ssl://");
    let mut player = Player {
        settings,
        target: parse_target(&settings.to)?,
        upstream: Upstream {
            named: settings.named.clone(),
            tls: is_tls.then(|| settings.tls.clone()),
            credentials: settings.credentials.clone(),
        },
        links: BTreeMap::new(),
        closed: BTreeSet::new(),
        last_lookup: None,
        sender,
        events,
        inbox: Inbox::default(),
        ids: Ids::default(),
        now: Moment::default(),
        last_progress: Instant::now(),
        summary: ReplaySummary::default(),
        report,
    };
    for line in recording {
        player.play(line?).await?;
    }
    player.finish().await
}

/// A place in the recording.
#[derive(Clone, Copy, Debug, Default)]
struct Moment {
    line: u64,
    at_millis: u64,
}

struct Player<'a> {
    settings: &'a ReplaySettings,
    /// `host:port`
    target: String,
    upstream: Upstream,
    links: BTreeMap<u32, Link>,
    /// The links that the broker has closed, once that is reported as a difference.
    closed: BTreeSet<u32>,
    last_lookup: Option<CommandLookupTopicResponse>,
    sender: UnboundedSender<(u32, Event)>,
    events: UnboundedReceiver<(u32, Event)>,
    inbox: Inbox,
    ids: Ids,
    now: Moment,
    /// When the last frame was sent or matched.
    last_progress: Instant,
    summary: ReplaySummary,
    report: &'a mut dyn FnMut(Difference),
}

/// Keepalive and authentication depend on timers, so their frames are not played.
fn is_unplayed(sender: Endpoint, command: &BaseCommand) -> bool {
    matches!(
        (sender, &command.cmd),
        (
            Endpoint::Broker,
            Some(Cmd::Ping(_) | Cmd::Pong(_) | Cmd::AuthChallenge(_))
        ) | (
            Endpoint::Client,
            Some(Cmd::Ping(_) | Cmd::Pong(_) | Cmd::AuthResponse(_))
        )
    )
}

impl Player<'_> {
    async fn play(
        &mut self,
        NumberedLine { number, line }: NumberedLine,
    ) -> Result<(), ReplayError> {
        if matches!(&line.event, LineEvent::Frame(sender, frame) if is_unplayed(*sender, &frame.command))
        {
            return Ok(());
        }
        let gap =
            Duration::from_millis(line.at_millis.saturating_sub(self.now.at_millis)).min(GAP_MAX);
        let pause = if self.settings.is_real_time {
            gap
        } else {
            gap.min(PAUSE_MAX)
        };
        let deadline = self.last_progress + gap + self.settings.timeout;
        while let Ok((connection, event)) = self.events.try_recv() {
            self.receive(connection, event)?;
        }
        self.now = Moment {
            line: number,
            at_millis: line.at_millis,
        };
        let connection = line.connection;
        let is_client = matches!(
            line.event,
            LineEvent::Frame(Endpoint::Client, _)
                | LineEvent::Bytes(Endpoint::Client, _)
                | LineEvent::Closed(Endpoint::Client)
        );
        if is_client && !pause.is_zero() {
            sleep_until(self.last_progress + pause).await;
        }
        match line.event {
            // A connection is made with its first frame, which names the broker.
            LineEvent::Opened | LineEvent::Closed(Endpoint::Client) => {
                self.close(connection).await?
            }
            LineEvent::Closed(Endpoint::Broker) => {
                if !self.await_close(connection, deadline).await? {
                    self.differ(
                        connection,
                        "the broker did not close the connection",
                        None,
                        None,
                    );
                }
                self.close(connection).await?;
            }
            _ if self.closed.contains(&connection) => self.summary.skipped += 1,
            LineEvent::Frame(Endpoint::Client, frame) => {
                self.send_frame(connection, *frame).await?
            }
            LineEvent::Frame(Endpoint::Broker, frame) => {
                self.expect(connection, &frame, deadline).await?
            }
            LineEvent::Bytes(Endpoint::Client, bytes) => self.send(connection, &bytes).await?,
            LineEvent::Bytes(Endpoint::Broker, _) => {
                self.differ(
                    connection,
                    "the recorded bytes are not a frame, and cannot be compared",
                    None,
                    None,
                );
            }
        }
        Ok(())
    }

    async fn send_frame(&mut self, connection: u32, mut frame: Frame) -> Result<(), ReplayError> {
        if let Some(reason) = invalid_reason(&frame) {
            return Err(ReplayError::InvalidFrame(self.now.line, reason));
        }
        if !self.ids.translate_request(&mut frame.command) {
            self.inbox.withhold(connection, &frame.command);
            self.summary.skipped += 1;
            return Ok(());
        }
        self.inbox.sent(connection, &frame.command);
        if let Some(link) = self.links.get(&connection) {
            link.track(&frame.command);
        } else if matches!(frame.command.cmd, Some(Cmd::Connect(_))) {
            let lookup = self.last_lookup.as_ref();
            let (address, connect) =
                link::prepare_connect(frame, &self.target, lookup, &self.upstream).await?;
            self.open(connection, &address, connect.clone()).await?;
            return self.send(connection, &connect).await;
        }
        self.send(connection, &encode_frame(&frame)).await
    }

    async fn open(
        &mut self,
        connection: u32,
        address: &str,
        connect: bytes::Bytes,
    ) -> io::Result<()> {
        let link = Link::open(
            &self.upstream,
            address,
            connect,
            connection,
            self.sender.clone(),
        );
        self.links.insert(connection, link.await?);
        Ok(())
    }

    async fn send(&mut self, connection: u32, bytes: &[u8]) -> Result<(), ReplayError> {
        if !self.links.contains_key(&connection) {
            self.open(connection, &self.target.clone(), bytes::Bytes::new())
                .await?;
        }
        if let Some(link) = self.links.get(&connection) {
            link.send(bytes).await?;
        }
        self.summary.sent += 1;
        self.last_progress = Instant::now();
        Ok(())
    }

    async fn expect(
        &mut self,
        connection: u32,
        recorded: &Frame,
        deadline: Instant,
    ) -> Result<(), ReplayError> {
        let slot = self.inbox.slot(connection, recorded);
        if self.inbox.take_withheld(&slot) {
            self.summary.skipped += 1;
            return Ok(());
        }
        let replayed = loop {
            let found = self.inbox.take(&slot);
            let is_waiting =
                found.is_none() && self.is_open(connection) && !self.inbox.is_silent(&slot);
            if !is_waiting || !self.receive_until(deadline).await? {
                break found;
            }
        };
        let (name, recorded) = (command_name(&recorded.command), &recorded.command);
        let Some(replayed) = replayed else {
            self.inbox.missed(&slot);
            if self.is_open(connection) {
                self.differ(
                    connection,
                    &format!("{name} did not arrive"),
                    Some(recorded),
                    None,
                );
            } else {
                self.closed.insert(connection);
                let text = format!("the connection was closed before {name} arrived");
                self.differ(connection, &text, Some(recorded), None);
            }
            return Ok(());
        };
        self.last_progress = Instant::now();
        self.ids.learn(recorded, &replayed);
        match compare::difference(recorded, &replayed, &self.ids) {
            Some(text) => self.differ(connection, &text, Some(recorded), Some(&replayed)),
            None => self.summary.matched += 1,
        }
        if let Some(Cmd::LookupTopicResponse(lookup)) = replayed.cmd
            && lookup.response() == LookupType::Connect
        {
            self.last_lookup = Some(lookup);
        }
        Ok(())
    }

    fn is_open(&self, connection: u32) -> bool {
        self.links.get(&connection).is_some_and(Link::is_open)
    }

    /// Processes the next event. Returns false if there is none before the deadline.
    async fn receive_until(&mut self, deadline: Instant) -> io::Result<bool> {
        let Ok(Some((connection, event))) = timeout_at(deadline, self.events.recv()).await else {
            return Ok(false);
        };
        self.receive(connection, event).map(|()| true)
    }

    fn receive(&mut self, connection: u32, event: Event) -> io::Result<()> {
        match event {
            Event::Frame(command, content) => {
                self.inbox.put(connection, *command, content, self.now)?
            }
            Event::Invalid => self.differ(
                connection,
                "the broker sent bytes that are not a frame",
                None,
                None,
            ),
            Event::Closed => self
                .links
                .get_mut(&connection)
                .into_iter()
                .for_each(Link::set_closed),
        }
        Ok(())
    }

    async fn await_close(&mut self, connection: u32, deadline: Instant) -> io::Result<bool> {
        while self.is_open(connection) && self.receive_until(deadline).await? {}
        Ok(!self.is_open(connection))
    }

    /// Closes a connection, and reports what it received beyond the recording.
    async fn close(&mut self, connection: u32) -> io::Result<()> {
        let Some(link) = self.links.get(&connection) else {
            self.closed.remove(&connection);
            return Ok(());
        };
        // Wait for the broker to notice, because another client may want the subscription next.
        link.shut_down().await;
        self.await_close(connection, Instant::now() + self.settings.timeout)
            .await?;
        self.links.remove(&connection);
        self.closed.remove(&connection);
        self.last_progress = Instant::now();
        let unexpected = self.inbox.close(connection, self.now);
        self.report_unexpected(unexpected);
        Ok(())
    }

    async fn finish(mut self) -> Result<ReplaySummary, ReplayError> {
        while let Some((&connection, _)) = self.links.first_key_value() {
            self.close(connection).await?;
        }
        let unexpected = self.inbox.finish();
        self.report_unexpected(unexpected);
        Ok(self.summary)
    }

    fn report_unexpected(&mut self, arrivals: Vec<inbox::Arrival>) {
        let now = self.now;
        for arrival in arrivals {
            self.now = arrival.moment;
            let text = format!("{} is not in the recording", command_name(&arrival.command));
            self.differ(arrival.connection, &text, None, Some(&arrival.command));
        }
        self.now = now;
    }

    fn differ(
        &mut self,
        connection: u32,
        text: &str,
        recorded: Option<&BaseCommand>,
        replayed: Option<&BaseCommand>,
    ) {
        self.summary.differences += 1;
        (self.report)(Difference {
            line: self.now.line,
            connection,
            text: text.to_owned(),
            recorded: recorded.map(print_command),
            replayed: replayed.map(print_command),
        });
    }
}
