//! Non-blocking TCP sockets.

use super::descriptors::Object;
use super::{Connection, Result};
use crate::clock;
use crate::kernel::{Kernel, Timer};
use crate::scheduler::Channel;
use hulse_io::Rng;
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4};

/// The most bytes that may be in flight or unread.
const WINDOW_BYTES: usize = 128 * 1024;

/// The least time that a segment takes.
const LATENCY_NANOS: u64 = 50_000;

enum Segment {
    /// Queued on the connecting socket itself, since it has no peer yet.
    Connect,
    Accepted,
    Data(Vec<u8>),
    /// Data whose time of arrival includes its wait at a bottleneck.
    Packet(Vec<u8>),
    End,
    Reset,
}

#[derive(PartialEq, Eq)]
enum State {
    New,
    /// With the connections that wait to be accepted.
    Listening(VecDeque<i32>),
    Connecting,
    Open,
    /// With the error that has not been reported yet, or 0.
    Failed(i32),
    /// The program has closed it. It answers data with a reset.
    Closed,
}

pub(crate) struct Socket {
    state: State,
    local: SocketAddrV4,
    remote: SocketAddrV4,
    /// Differs from `remote` after a redirection.
    remote_host: Ipv4Addr,
    peer: Option<i32>,
    is_client: bool,
    /// Segments for this socket, with their times of arrival.
    in_flight: VecDeque<(u64, Segment)>,
    received: VecDeque<u8>,
    /// The bytes that the peer has sent and the program has not read.
    unread_bytes: usize,
    has_end: bool,
    is_silent: bool,
    waits_for_window: bool,
}

impl Socket {
    fn new(local: SocketAddrV4) -> Socket {
        Socket {
            state: State::New,
            local,
            remote: local,
            remote_host: *local.ip(),
            peer: None,
            is_client: false,
            in_flight: VecDeque::new(),
            received: VecDeque::new(),
            unread_bytes: 0,
            has_end: false,
            is_silent: false,
            waits_for_window: false,
        }
    }

    pub(super) fn readiness(&self) -> i32 {
        let flag = |is_set: bool, flag| if is_set { flag } else { 0 };
        match &self.state {
            State::New | State::Connecting | State::Closed => 0,
            State::Listening(waiting) => flag(!waiting.is_empty(), libc::EPOLLIN),
            State::Failed(_) => libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLERR | libc::EPOLLHUP,
            State::Open => {
                flag(!self.received.is_empty(), libc::EPOLLIN)
                    | flag(self.has_end, libc::EPOLLIN | libc::EPOLLRDHUP)
                    | flag(!self.waits_for_window, libc::EPOLLOUT)
            }
        }
    }
}

impl Kernel {
    pub fn open_socket(&mut self, process: usize) -> i32 {
        let local = SocketAddrV4::new(self.scheduler.host(process), 0);
        let socket = Object::Socket(Box::new(Socket::new(local)));
        self.descriptors.add(process, socket)
    }

    pub fn bind(&mut self, fd: i32, port: u16) -> Result<()> {
        let address = SocketAddrV4::new(*self.descriptors.socket(fd)?.local.ip(), port);
        if self.listener_at(address).is_some() {
            return Err(libc::EADDRINUSE);
        }
        let port = if port == 0 { free_port(fd) } else { port };
        self.descriptors.socket_mut(fd)?.local.set_port(port);
        Ok(())
    }

    pub fn listen(&mut self, fd: i32) -> Result<()> {
        self.descriptors.socket_mut(fd)?.state = State::Listening(VecDeque::new());
        Ok(())
    }

    pub fn accept(&mut self, fd: i32) -> Result<i32> {
        match &mut self.descriptors.socket_mut(fd)?.state {
            State::Listening(waiting) => waiting.pop_front().ok_or(libc::EAGAIN),
            _ => Err(libc::EINVAL),
        }
    }

    pub fn connect(&mut self, fd: i32, remote: SocketAddrV4) -> Result<()> {
        let socket = self.descriptors.socket_mut(fd)?;
        socket.local.set_port(free_port(fd));
        (socket.state, socket.remote, socket.is_client) = (State::Connecting, remote, true);
        socket.remote_host = *self.links.redirects.get(remote.ip()).unwrap_or(remote.ip());
        self.send_segment(fd, Segment::Connect);
        Err(libc::EINPROGRESS)
    }

    pub fn local_address(&self, fd: i32) -> Result<SocketAddrV4> {
        Ok(self.descriptors.socket(fd)?.local)
    }

    pub fn remote_address(&self, fd: i32) -> Result<SocketAddrV4> {
        Ok(self.descriptors.socket(fd)?.remote)
    }

    pub fn take_error(&mut self, fd: i32) -> Result<i32> {
        match &mut self.descriptors.socket_mut(fd)?.state {
            State::Failed(error) => Ok(std::mem::take(error)),
            _ => Ok(0),
        }
    }

    pub fn send(&mut self, fd: i32, mut bytes: Vec<u8>) -> Result<usize> {
        let socket = self.descriptors.socket(fd)?;
        let (State::Open, Some(peer)) = (&socket.state, socket.peer) else {
            return Err(libc::EPIPE);
        };
        let (wanted, unread) = (bytes.len(), self.descriptors.socket(peer)?.unread_bytes);
        let mut count = wanted.min(WINDOW_BYTES - unread);
        self.descriptors.socket_mut(fd)?.waits_for_window = count < wanted;
        if count == 0 {
            return if wanted == 0 {
                Ok(0)
            } else {
                Err(libc::EAGAIN)
            };
        }
        if self.links.splits_writes && self.rng.chance(1, 8) {
            count = 1 + self.rng.below(count as u64) as usize;
            self.signal(fd);
        }
        bytes.truncate(count);
        let (words, _) = bytes.as_chunks();
        for &word in words {
            self.record(u64::from_le_bytes(word));
        }
        self.descriptors.socket_mut(peer)?.unread_bytes += count;
        self.send_segment(peer, Segment::Data(bytes));
        Ok(count)
    }

    pub fn readable_bytes(&self, fd: i32) -> usize {
        (self.descriptors.socket(fd)).map_or(0, |it| it.received.len())
    }

    /// Returns 0 at the end of the stream.
    pub fn receive(&mut self, fd: i32, into: &mut [u8], is_peek: bool) -> Result<usize> {
        let socket = self.descriptors.socket_mut(fd)?;
        let count = into.len().min(socket.received.len());
        if count == 0 {
            return match socket.state {
                State::Failed(_) => Err(libc::ECONNRESET),
                _ if socket.has_end || into.is_empty() => Ok(0),
                _ => Err(libc::EAGAIN),
            };
        }
        into[..count].copy_from_slice(&socket.received.make_contiguous()[..count]);
        if !is_peek {
            socket.received.drain(..count);
            socket.unread_bytes -= count;
            if let Some(peer) = socket.peer
                && std::mem::take(&mut self.descriptors.socket_mut(peer)?.waits_for_window)
            {
                self.signal(peer);
            }
        }
        Ok(count)
    }

    pub fn shut_down_writing(&mut self, fd: i32) -> Result<()> {
        let peer = self.descriptors.socket(fd)?.peer.ok_or(libc::ENOTCONN)?;
        self.send_segment(peer, Segment::End);
        Ok(())
    }

    /// The socket stays until its peer is closed too.
    pub(super) fn close_socket(&mut self, fd: i32, tells_peer: bool) {
        let Ok(socket) = self.descriptors.socket_mut(fd) else {
            return;
        };
        let (peer, has_unread) = (socket.peer, !socket.received.is_empty());
        let state = std::mem::replace(&mut socket.state, State::Closed);
        let is_open = |it: &Socket| it.state != State::Closed;
        match peer {
            Some(peer) if self.descriptors.socket(peer).is_ok_and(is_open) => {
                if tells_peer && state != State::Closed {
                    let last = if has_unread {
                        Segment::Reset
                    } else {
                        Segment::End
                    };
                    self.send_segment(peer, last);
                }
            }
            _ => (peer.into_iter().chain([fd])).for_each(|it| self.descriptors.remove(it)),
        }
        if let State::Listening(waiting) = state {
            (waiting.into_iter()).for_each(|it| self.close_socket(it, tells_peer));
        }
    }

    pub(super) fn reset(&mut self, fd: i32) {
        if let Ok(socket) = self.descriptors.socket_mut(fd)
            && socket.state != State::Closed
        {
            socket.state = State::Failed(libc::ECONNRESET);
            socket.in_flight.clear();
            self.signal(fd);
        }
    }

    pub(super) fn silence(&mut self, fd: i32) {
        if let Ok(socket) = self.descriptors.socket_mut(fd) {
            socket.is_silent = true;
        }
    }

    pub(super) fn connection(&self, fd: i32) -> Option<Connection> {
        let socket = self.descriptors.socket(fd).ok()?;
        let connection = Connection {
            client: socket.local,
            server: socket.remote,
            sockets: [fd, socket.peer?],
        };
        (socket.is_client && socket.state == State::Open).then_some(connection)
    }

    fn send_segment(&mut self, to: i32, segment: Segment) {
        let jitter = LATENCY_NANOS + self.links.jitter.as_nanos() as u64;
        let at = clock::now() + LATENCY_NANOS + self.rng.below(jitter);
        if let Ok(socket) = self.descriptors.socket_mut(to) {
            let at = at.max(socket.in_flight.back().map_or(0, |(at, _)| *at));
            socket.in_flight.push_back((at, segment));
            self.set_timer(at, Timer::Arrival(to));
        }
    }

    /// Handles the segments that are due, unless the link is blocked.
    pub(crate) fn receive_segments(&mut self, fd: i32) {
        while let Ok(socket) = self.descriptors.socket_mut(fd)
            && let Some((at, segment)) = socket.in_flight.front()
        {
            let link = match segment {
                Segment::Connect => (*socket.local.ip(), socket.remote_host),
                _ => (socket.remote_host, *socket.local.ip()),
            };
            if *at > clock::now() || socket.is_silent || self.links.blocked.contains_key(&link) {
                return;
            }
            let Some((at, segment)) = socket.in_flight.pop_front() else {
                return;
            };
            if let Some(bottleneck) = self.links.bottlenecks.get_mut(&link)
                && socket.state == State::Open
                && let Segment::Data(mut packet) = segment
            {
                if packet.len() > bottleneck.packet_bytes() {
                    let rest = packet.split_off(bottleneck.packet_bytes());
                    socket.in_flight.push_front((at, Segment::Data(rest)));
                }
                let arrival = bottleneck.enqueue(packet.len(), clock::now());
                socket
                    .in_flight
                    .push_front((arrival, Segment::Packet(packet)));
                self.set_timer(arrival, Timer::Arrival(fd));
                return;
            }
            match (segment, &socket.state, socket.peer) {
                (Segment::Data(_) | Segment::Packet(_), State::Closed, Some(peer)) => {
                    self.send_segment(peer, Segment::Reset);
                }
                (_, State::Closed | State::Failed(_), _) => {}
                (Segment::Connect, ..) => self.answer_connect(fd),
                (Segment::Accepted, ..) => socket.state = State::Open,
                (Segment::Data(bytes) | Segment::Packet(bytes), ..) => {
                    socket.received.extend(bytes);
                    self.scheduler
                        .notify(Channel::Data(*socket.local.ip()), usize::MAX);
                }
                (Segment::End, ..) => socket.has_end = true,
                (Segment::Reset, State::Connecting, _) => {
                    socket.state = State::Failed(libc::ECONNREFUSED);
                }
                (Segment::Reset, ..) => socket.state = State::Failed(libc::ECONNRESET),
            }
            self.signal(fd);
        }
    }

    fn answer_connect(&mut self, client: i32) {
        let Ok(socket) = self.descriptors.socket(client) else {
            return;
        };
        let local = SocketAddrV4::new(socket.remote_host, socket.remote.port());
        let accepted = Socket {
            state: State::Open,
            remote: socket.local,
            remote_host: *socket.local.ip(),
            peer: Some(client),
            ..Socket::new(local)
        };
        let Some(listener) = self.listener_at(local) else {
            return self.send_segment(client, Segment::Reset);
        };
        let descriptors = &mut self.descriptors;
        let process = descriptors.process(listener);
        let accepted = descriptors.add(process, Object::Socket(Box::new(accepted)));
        if let Ok(socket) = descriptors.socket_mut(client) {
            socket.peer = Some(accepted);
        }
        if let Ok(State::Listening(waiting)) =
            descriptors.socket_mut(listener).map(|it| &mut it.state)
        {
            waiting.push_back(accepted);
        }
        self.signal(listener);
        self.send_segment(client, Segment::Accepted);
    }

    fn listener_at(&self, address: SocketAddrV4) -> Option<i32> {
        let listens = |it: &Socket| matches!(it.state, State::Listening(_)) && it.local == address;
        let mut sockets = self.descriptors.sockets().into_iter();
        sockets.find(|fd| self.descriptors.socket(*fd).is_ok_and(listens))
    }
}

fn free_port(fd: i32) -> u16 {
    32768 + (fd % 32768) as u16
}
