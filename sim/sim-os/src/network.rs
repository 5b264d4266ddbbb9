//! The network between the hosts, and its faults. Segments are delayed but never lost or reordered,
//! as TCP guarantees.

mod bottleneck;
mod descriptors;
mod tcp;

pub(crate) use descriptors::{Descriptors, FIRST_DESCRIPTOR};

use crate::clock;
use crate::kernel::kernel;
use crate::scheduler::{self, Channel};
use bottleneck::Bottleneck;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

/// An `errno`.
pub(crate) type Result<T> = std::result::Result<T, i32>;

#[derive(Default)]
pub(crate) struct Links {
    /// How many faults block each direction.
    blocked: BTreeMap<(Ipv4Addr, Ipv4Addr), u32>,
    bottlenecks: BTreeMap<(Ipv4Addr, Ipv4Addr), Bottleneck>,
    redirects: BTreeMap<Ipv4Addr, Ipv4Addr>,
    jitter: Duration,
    splits_writes: bool,
}

/// Holds back everything that `from` sends to `to`, until each such call is matched by [`unblock`].
pub fn block(from: Ipv4Addr, to: Ipv4Addr) {
    *kernel().links.blocked.entry((from, to)).or_default() += 1;
}

/// Undoes one [`block`].
pub fn unblock(from: Ipv4Addr, to: Ipv4Addr) {
    let mut kernel = kernel();
    if let Some(count @ 2..) = kernel.links.blocked.remove(&(from, to)) {
        kernel.links.blocked.insert((from, to), count - 1);
    }
    for socket in kernel.descriptors.sockets() {
        kernel.receive_segments(socket);
    }
}

/// Whether something that `from` sends to `to` is held back.
#[must_use]
pub fn is_blocked(from: Ipv4Addr, to: Ipv4Addr) -> bool {
    kernel().links.blocked.contains_key(&(from, to))
}

/// Limits what all connections together carry from `from` to `to`. `None` lifts the limit, also for
/// the bytes that are waiting.
///
/// # Panics
/// The limit is zero. [`block`] stops a link.
pub fn set_bandwidth(from: Ipv4Addr, to: Ipv4Addr, bytes_per_second: Option<u64>) {
    assert_ne!(bytes_per_second, Some(0));
    let bottlenecks = &mut kernel().links.bottlenecks;
    match bytes_per_second {
        Some(limit) => bottlenecks.insert((from, to), Bottleneck::new(limit)),
        None => bottlenecks.remove(&(from, to)),
    };
}

/// New connections to `address` reach `host`, as with a stale host name.
pub fn redirect(address: Ipv4Addr, host: Ipv4Addr) {
    kernel().links.redirects.insert(address, host);
}

/// Each segment is delayed by up to this much more.
pub fn set_jitter(jitter: Duration) {
    kernel().links.jitter = jitter;
}

/// Whether writes may be partial.
pub fn set_partial_writes(is_enabled: bool) {
    kernel().links.splits_writes = is_enabled;
}

/// Blocks the calling thread until data reaches a socket of `host`. Returns false after `limit`.
#[must_use]
pub fn wait_for_data(host: Ipv4Addr, limit: Duration) -> bool {
    let deadline = clock::now() + limit.as_nanos() as u64;
    scheduler::wait(kernel(), Channel::Data(host), Some(deadline))
}

/// An open TCP connection.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    /// The side that connected.
    pub client: SocketAddrV4,
    /// The side that accepted.
    pub server: SocketAddrV4,
    sockets: [i32; 2],
}

impl Connection {
    /// All open connections.
    #[must_use]
    pub fn all() -> Vec<Connection> {
        let kernel = kernel();
        let sockets = kernel.descriptors.sockets().into_iter();
        sockets.filter_map(|it| kernel.connection(it)).collect()
    }

    /// Both sides get a reset, and what is in flight is lost.
    pub fn reset(self) {
        let mut kernel = kernel();
        self.sockets.into_iter().for_each(|it| kernel.reset(it));
    }

    /// Nothing arrives any more, and neither side is told.
    pub fn silence(self) {
        let mut kernel = kernel();
        self.sockets.into_iter().for_each(|it| kernel.silence(it));
    }
}
