//! One connection: a socket, the session that decides about it, and the queues between them. One task owns it all.
//!
//! In a turn of its loop it decodes what was read, takes the letters that came, hands on what the session said, and
//! writes as much as the socket takes. It never waits in the middle of that: all waiting is in [`Connection::wait`].

mod effects;
mod farewell;
mod inbound;
mod memory;
mod outbox;
mod parcels;
mod stake;

use crate::counters::add;
use crate::house::{House, instant_of};
use crate::memory_room::Waiting;
use crate::registry::{Batch, Letterbox};
use crate::visits::end_of_visit;
pub use farewell::linger;
use hulse_events::SessionLetter;
use hulse_model::{Moment, SessionId};
use hulse_pulsar_wire::frame::max_frame_size;
use hulse_session::{
    CloseReason, Session, SessionEffect, SessionInput, SessionSettings, WrittenFrames,
};
pub use inbound::READ_BYTES_MAX as CONNECTION_READ_BYTES_MAX;
use inbound::{Inbound, Read};
use memory::may_write;
use outbox::Outbox;
use parcels::Parcels;
use stake::Stake;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until};

#[cfg(test)]
mod outbox_tests;
#[cfg(test)]
mod parcels_tests;
#[cfg(test)]
mod stake_tests;

/// Batches of letters taken in one turn, so that writing gets its turn too.
const BATCHES_PER_TURN_MAX: usize = 64;

/// What the process wants of its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Serve.
    Serving,
    /// Say farewell: the session takes leave of its topics and tells its client.
    Leaving,
    /// Go now.
    Gone,
}

/// One connection.
pub struct Connection {
    house: Arc<House>,
    socket: TcpStream,
    peer: SocketAddr,
    id: SessionId,
    session: Session,
    letterbox: Letterbox,
    inbound: Inbound,
    outbox: Outbox,
    parcels: Parcels,
    stake: Stake,
    /// An entry that was put away was asked for.
    brings_back: bool,
    /// A message has come as a whole since the last look at its share.
    arrived: bool,
    /// Not read from until a receipt has come; see [`Stake::has_enough_under_way`].
    is_held_up: bool,
    effects: Vec<SessionEffect>,
    wake_at: Option<Moment>,
    reading_paused: bool,
    undecoded: bool,
    closing: Option<CloseReason>,
    given_up: Option<String>,
    stage: watch::Receiver<Stage>,
}

/// Why a wait ended.
enum Woken {
    Letters(Batch),
    HandedIn,
    Writable,
    Readable,
    /// It has a share of the memory for large messages.
    Share,
    /// There is memory for messages again.
    Plenty,
    /// Others need the memory that it keeps.
    Squeezed,
    /// Others wait for the rest of a message that does not come.
    InTheWay,
    Time,
    Stage(Stage),
}

/// Why the loop of a connection ended.
enum End {
    /// The session said so, and all was written.
    Closed(CloseReason),
    /// The peer closed or broke the connection.
    PeerGone(Option<io::Error>),
    /// This peer cannot be served any longer.
    GivenUp(String),
    /// The process has no more time, or no more desk.
    Abandoned,
}

impl Connection {
    /// A connection that was let in at a port with these settings.
    pub fn new(
        house: Arc<House>,
        settings: Arc<SessionSettings>,
        socket: TcpStream,
        peer: SocketAddr,
        id: SessionId,
        letterbox: Letterbox,
        mut stage: watch::Receiver<Stage>,
    ) -> Connection {
        // A farewell that was said while the connection came in must not be missed.
        stage.mark_changed();
        let inbound = Inbound::new(max_frame_size(settings.max_message_size));
        let session = Session::new(
            id,
            settings,
            Arc::clone(&house.gate),
            peer.to_string(),
            house.now(),
        );
        let stake = Stake::new(Arc::clone(&house.memory));
        Connection {
            house,
            socket,
            peer,
            id,
            session,
            letterbox,
            inbound,
            outbox: Outbox::default(),
            parcels: Parcels::default(),
            stake,
            brings_back: false,
            arrived: false,
            is_held_up: false,
            effects: Vec::new(),
            wake_at: None,
            reading_paused: false,
            undecoded: false,
            closing: None,
            given_up: None,
            stage,
        }
    }

    /// Serves the peer until one side closes.
    pub async fn serve(mut self) {
        let end = self.converse().await;
        match &end {
            End::Closed(reason) => {
                tracing::info!("closed the connection of {}: {reason}", self.peer)
            }
            End::PeerGone(None) => tracing::debug!("{} closed its connection", self.peer),
            End::PeerGone(Some(error)) => {
                tracing::info!("lost the connection of {}: {error}", self.peer)
            }
            End::GivenUp(why) => tracing::warn!("closed the connection of {}: {why}", self.peer),
            End::Abandoned => tracing::debug!("dropped the connection of {}", self.peer),
        }
        if matches!(end, End::PeerGone(_) | End::GivenUp(_)) {
            self.tell(SessionInput::PeerGone);
        }
        self.obey();
        self.hand_in_rest().await;
        self.house.registry.leave(self.id, self.peer.ip());
        self.house.clerk.watchers.session_gone(self.id);
        self.count();
        if matches!(end, End::Closed(_)) {
            linger(self.socket).await;
        }
    }

    fn count(&self) {
        let (counters, own) = (&self.house.counters, self.session.counters());
        add(&counters.connections_closed, 1);
        add(&counters.requests_ignored, own.requests_ignored);
        add(&counters.sends_dropped, own.sends_dropped);
        add(
            &counters.acks_of_unreadable_entries,
            own.acks_of_unreadable_entries,
        );
    }

    async fn converse(&mut self) -> End {
        let sleep = sleep_until(Instant::now());
        tokio::pin!(sleep);
        let mut sleeping_until = None;
        // Nothing is due yet, but the session says when it will be.
        self.tell(SessionInput::TimeCame);
        self.obey();
        loop {
            loop {
                self.decode();
                self.take_letters();
                if self.parcels.hand_in(&self.house).is_err() {
                    return End::Abandoned;
                }
                self.settle_share();
                match self.write() {
                    Ok(true) => {}
                    // A letter taken since may have said that reading goes on. Nobody wakes us for frames that are
                    // here already.
                    Ok(false) if self.may_decode() => {}
                    Ok(false) => break,
                    Err(error) => return End::PeerGone(Some(error)),
                }
            }
            if let Some(why) = self.given_up.take() {
                return End::GivenUp(why);
            }
            if let Some(reason) = &self.closing {
                let reason = reason.clone();
                return self.last_words(reason).await;
            }
            if self.wake_at != sleeping_until {
                sleeping_until = self.wake_at;
                if let Some(moment) = self.wake_at {
                    sleep
                        .as_mut()
                        .reset(instant_of(&self.house.clock, moment).into());
                }
            }
            match self.wait(sleep.as_mut(), sleeping_until.is_some()).await {
                Ok(Woken::Letters(letters)) => {
                    if self.is_held_up {
                        self.tell(SessionInput::PeerNotHeard);
                    }
                    self.tell_letters(letters);
                }
                Ok(Woken::HandedIn | Woken::Share | Woken::Plenty) => {
                    self.tell(SessionInput::PeerNotHeard);
                    self.obey();
                }
                Ok(Woken::Writable) => self.bring_back(),
                Ok(Woken::Squeezed) => self.make_room(),
                Ok(Woken::InTheWay) => {
                    let why = "it stopped in the middle of a large message while others wait for the memory";
                    return End::GivenUp(why.to_owned());
                }
                Ok(Woken::Readable) => match self.read() {
                    Ok(true) => {}
                    Ok(false) => return End::PeerGone(None),
                    Err(error) => return End::PeerGone(Some(error)),
                },
                Ok(Woken::Time) => {
                    self.wake_at = None;
                    sleeping_until = None;
                    if self.inbound.has_come_on() && self.session.is_connected() {
                        self.tell(SessionInput::FrameComes);
                    }
                    if self.stake.awaits_share() || self.parcels.is_waiting() || self.is_held_up {
                        self.tell(SessionInput::PeerNotHeard);
                    }
                    self.tell(SessionInput::TimeCame);
                    self.obey();
                }
                Ok(Woken::Stage(Stage::Serving)) => {}
                Ok(Woken::Stage(Stage::Leaving)) => {
                    self.tell(SessionInput::ShutdownBegan);
                    self.obey();
                }
                Ok(Woken::Stage(Stage::Gone)) => return End::Abandoned,
                Err(end) => return end,
            }
        }
    }

    /// The only place where a connection waits.
    async fn wait(
        &mut self,
        sleep: std::pin::Pin<&mut Sleep>,
        has_alarm: bool,
    ) -> Result<Woken, End> {
        self.is_held_up = self.stake.has_enough_under_way();
        let may_read = !self.reading_paused
            && !self.is_held_up
            && !self.parcels.is_waiting()
            && !self.undecoded
            && !self.stake.awaits_share();
        let must_write = !self.outbox.is_empty() && !self.brings_back;
        let is_away = self.outbox.wanted().is_some();
        let waiting = self.stake.waiting(&self.outbox).filter(|_| must_write);
        let keeps_share = self.stake.keeps_share(may_read, &self.outbox);
        let (stuck_since, silent_since) = (self.stake.stuck_since, self.stake.silent_since);
        let memory = Arc::clone(&self.house.memory);
        let socket_gone = |error| End::PeerGone(Some(error));
        end_of_visit().await;
        tokio::select! {
            biased;
            changed = self.stage.changed() => match changed {
                Ok(()) => Ok(Woken::Stage(*self.stage.borrow_and_update())),
                Err(_) => Err(End::Abandoned),
            },
            letters = self.letterbox.recv() => letters.map(Woken::Letters).ok_or(End::Abandoned),
            handed = self.parcels.hand_in_first(&self.house) => {
                handed.map(|()| Woken::HandedIn).map_err(|_| End::Abandoned)
            }
            () = self.stake.share_comes() => Ok(Woken::Share),
            () = memory.is_plentiful(), if self.is_held_up => Ok(Woken::Plenty),
            ready = may_write(&self.socket, is_away, &memory), if must_write => {
                ready.map(|()| Woken::Writable).map_err(socket_gone)
            }
            ready = self.socket.readable(), if may_read => ready.map(|()| Woken::Readable).map_err(socket_gone),
            () = sleep, if has_alarm => Ok(Woken::Time),
            () = memory.runs_out_of_patience(stuck_since, waiting.unwrap_or(Waiting::OnlyHere)), if waiting.is_some() => {
                Ok(Woken::Squeezed)
            }
            () = memory.is_in_the_way(silent_since), if keeps_share => Ok(Woken::InTheWay),
        }
    }

    /// Reads once; false: the peer has closed its side.
    fn read(&mut self) -> io::Result<bool> {
        let (has_share, is_scarce) = (self.stake.has_share(), self.stake.is_scarce());
        match self.inbound.read(&self.socket, has_share, is_scarce)? {
            Read::Some(count) => {
                self.stake.heard(count);
                add(&self.house.counters.bytes_read, count as u64);
                self.undecoded = true;
                Ok(true)
            }
            Read::None => Ok(true),
            Read::End => Ok(false),
        }
    }

    /// Hands the frames that are there to the session, as long as it wants any and no letter waits for credit.
    fn decode(&mut self) {
        while self.may_decode() {
            match self.inbound.next_frame(self.session.is_connected()) {
                Ok(Some(frame)) => {
                    self.arrived = true;
                    self.tell(SessionInput::FrameArrived(frame));
                }
                Ok(None) => self.undecoded = false,
                Err(error) => {
                    self.undecoded = false;
                    self.tell(SessionInput::FrameRefused(error));
                }
            }
            self.obey();
        }
    }

    fn may_decode(&self) -> bool {
        self.undecoded
            && !self.reading_paused
            && !self.parcels.is_waiting()
            && self.closing.is_none()
    }

    fn take_letters(&mut self) {
        for _ in 0..BATCHES_PER_TURN_MAX {
            match self.letterbox.try_recv() {
                Ok(letters) => self.tell_letters(letters),
                Err(_) => break,
            }
        }
    }

    fn tell_letters(&mut self, batch: Batch) {
        for letter in batch.letters {
            match letter {
                // The session never asks for tasks.
                SessionLetter::TaskDone { result, .. } => self.is_back(result),
                // Nor has it a request 0: the topic went away while it looked for an entry.
                SessionLetter::RequestRefused {
                    request_id: 0,
                    refusal,
                } => self.is_back(Err(refusal)),
                letter => self.tell(SessionInput::LetterCame(letter)),
            }
        }
        self.obey();
        // From here on they count as what waits for this socket.
        self.stake.note_leaving(&self.outbox);
        drop(batch.held);
    }

    /// Writes what the socket takes and tells the session; true if that gave the session something to say.
    fn write(&mut self) -> io::Result<bool> {
        if self.outbox.is_empty() || self.brings_back {
            self.stake.note_leaving(&self.outbox);
            return Ok(false);
        }
        let before = self.outbox.written_bytes();
        let mut written = WrittenFrames::new();
        let outcome = self.outbox.write(&self.socket, &mut written);
        add(
            &self.house.counters.bytes_written,
            self.outbox.written_bytes() - before,
        );
        outcome?;
        if self.outbox.written_bytes() > before {
            self.stake.stuck_since = Instant::now();
        }
        self.stake.note_leaving(&self.outbox);
        if written.is_empty() {
            return Ok(false);
        }
        self.tell(SessionInput::FramesWritten(written));
        let has_news = !self.effects.is_empty();
        self.obey();
        Ok(has_news)
    }

    fn tell(&mut self, input: SessionInput) {
        if self.closing.is_none() {
            let now = self.house.now();
            self.session.handle(now, input, &mut self.effects);
        }
    }
}
