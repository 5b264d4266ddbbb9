//! Pulsar's WebSocket API and REST produce. `hulse-admin` has their routes.
//!
//! Each socket or request gets a client of its own, which acts as the caller (`connections`). So any
//! broker serves any topic, and permissions, policies and limits apply as they do to other clients.
//!
//! Start with `socket`, which moves text between a WebSocket and a `producer` or `consumer` within
//! the limits of `memory`.

mod connections;
mod consumer;
mod json;
mod memory;
mod messages;
mod parameters;
mod producer;
mod refusal;
mod rest;
mod socket;

pub use consumer::Source;
pub use parameters::Parameters;
pub use refusal::Refusal;
pub use rest::{Destination, Published};
pub use socket::{Session, accept_key};

use hulse_broker::handle::{BrokerContext, BrokerStage, LogLimiter};
use hulse_model::WallTime;
use hulse_session::Principal;
use memory::Memory;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;

/// A broker's gateway.
pub struct Gateway {
    broker: Arc<BrokerContext>,
    stage: watch::Receiver<BrokerStage>,
    memory: Arc<Memory>,
    turn: AtomicU32,
    log: Mutex<LogLimiter>,
}

/// The sender of an authenticated request.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Its identity.
    pub principal: Principal,
    /// When its credentials expire.
    pub expires_at: Option<WallTime>,
    /// Its address.
    pub peer: SocketAddr,
}

impl Gateway {
    /// Its sockets close when `stage` changes.
    pub fn new(broker: Arc<BrokerContext>, stage: watch::Receiver<BrokerStage>) -> Arc<Gateway> {
        Arc::new(Gateway {
            memory: Memory::new(
                broker.settings.websocket.memory_bytes as usize,
                broker.session_settings.max_message_size as usize,
            ),
            broker,
            stage,
            turn: AtomicU32::new(0),
            log: Mutex::default(),
        })
    }

    /// Spreads the messages without a key over the partitions.
    fn next_turn(&self) -> u32 {
        hulse_model::hash::murmur3_32(&self.turn.fetch_add(1, Relaxed).to_be_bytes())
    }

    fn warn(&self, line: String) {
        let mut log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        let (now, line) = (
            self.broker.now().instant,
            line.replace(char::is_control, "?"),
        );
        log.log(now, std::iter::once(line), |line| tracing::warn!("{line}"));
    }
}
