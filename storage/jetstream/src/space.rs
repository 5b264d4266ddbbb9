//! Decides when publishing is blocked for lack of space.
//!
//! A full stream would also refuse the acknowledgements and deletions that free space, so
//! publishing stops an eighth before the nearest limit.

use crate::Error;
use crate::stream::{Stream, number};
use serde_json::Value;
use tokio::sync::watch;

/// JetStream's error codes for an exhausted account, server and stream.
const NO_SPACE: [u64; 3] = [10002, 10023, 10077];

/// The state of the stream and of its account.
pub(crate) struct Usage {
    pub last_sequence: u64,
    stream_bytes: u64,
    stream_limit: Option<u64>,
    account_bytes: u64,
    account_limit: Option<u64>,
}

impl Usage {
    pub async fn read(stream: &Stream) -> Result<Usage, Error> {
        let (info, account) = tokio::try_join!(stream.info(), stream.call("INFO", Value::Null))?;
        // An account has one limit, or one for each number of replicas.
        let tier = &account["tiers"][format!("R{}", info["config"]["num_replicas"])];
        let account = if tier.is_null() { &account } else { tier };
        Ok(Usage {
            last_sequence: number(&info["state"]["last_seq"])?,
            stream_bytes: number(&info["state"]["bytes"])?,
            stream_limit: info["config"]["max_bytes"].as_u64(),
            account_bytes: account["storage"].as_u64().unwrap_or_default(),
            account_limit: account["limits"]["max_storage"].as_u64(),
        })
    }
}

pub(crate) struct Space {
    bytes_max: u64,
    /// The bytes that can be written before publishing is blocked.
    room: u64,
    /// JetStream refuses writes for lack of space.
    is_refused: bool,
    is_full: watch::Sender<bool>,
}

impl Space {
    /// `bytes_max` is a further limit on the stream's size, or 0.
    pub fn new(bytes_max: u64) -> (Space, watch::Receiver<bool>) {
        let (is_full, receiver) = watch::channel(false);
        let space = Space {
            bytes_max,
            room: u64::MAX,
            is_refused: false,
            is_full,
        };
        (space, receiver)
    }

    pub fn update(&mut self, usage: &Usage) {
        let room = |limit: Option<u64>, used| match limit {
            None | Some(0) => u64::MAX,
            Some(limit) => (limit - limit / 8).saturating_sub(used),
        };
        self.room = room(Some(self.bytes_max), usage.stream_bytes)
            .min(room(usage.stream_limit, usage.stream_bytes))
            .min(room(usage.account_limit, usage.account_bytes));
        self.announce();
    }

    /// Accounts for a write until the next update.
    pub fn take(&mut self, bytes: usize) {
        self.room = self.room.saturating_sub(bytes as u64);
        if self.room == 0 {
            self.announce();
        }
    }

    pub fn on_refusal(&mut self, code: u64) {
        self.is_refused |= NO_SPACE.contains(&code);
        self.announce();
    }

    pub fn on_success(&mut self) {
        self.is_refused = false;
        self.announce();
    }

    pub fn is_refused(&self) -> bool {
        self.is_refused
    }

    fn announce(&self) {
        let is_full = self.room == 0 || self.is_refused;
        let change = |was_full: &mut bool| std::mem::replace(was_full, is_full) != is_full;
        match (self.is_full.send_if_modified(change), is_full) {
            (false, _) => {}
            (true, true) => tracing::error!(
                "JetStream is nearly full, so publishing is blocked. Consume or delete messages, or \
                 raise the limit: hulse.diskSpaceMb, the stream's max_bytes, the account's max_file \
                 or the server's max_file_store"
            ),
            (true, false) => tracing::info!("JetStream has space again; publishing has resumed"),
        }
    }
}
