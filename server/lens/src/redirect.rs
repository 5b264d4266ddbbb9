//! A broker of a cluster may answer LOOKUP with "ask that one". Clients then go straight there, past the recorder, so the
//! recorder asks on as they would, and hands them the last answer.

use crate::detour::host_and_port;
use crate::frames::{Frames, Heard};
use crate::relay::{encoded, reach};
use bytes::Bytes;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{BaseCommand, CommandLookupTopic, CommandLookupTopicResponse};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

/// How often one question is passed on; Java's clients stop there, too.
const REDIRECTS_MAX: usize = 20;

/// Questions of one client without an answer, as many as Java's clients may have.
const ASKED_MAX: usize = 50_000;

/// How long all brokers together may take for one question.
const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// The lookups of one client.
pub struct Lookups {
    /// How the client greets a broker.
    greeting: Bytes,
    asked: Mutex<BTreeMap<u64, CommandLookupTopic>>,
}

impl Lookups {
    pub fn of(greeting: Bytes) -> Lookups {
        Lookups {
            greeting,
            asked: Mutex::default(),
        }
    }

    /// Remembers what the client asks.
    pub fn note(&self, command: &BaseCommand) {
        if let Some(Cmd::LookupTopic(lookup)) = &command.cmd {
            let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
            if asked.len() < ASKED_MAX {
                asked.insert(lookup.request_id(), lookup.clone());
            }
        }
    }

    /// Puts the last answer in the place of one that leads to another broker. True if it did.
    ///
    /// # Errors
    /// A broker on the way cannot be asked.
    pub async fn follow(&self, command: &mut BaseCommand) -> io::Result<bool> {
        let Some(Cmd::LookupTopicResponse(response)) = &mut command.cmd else {
            return Ok(false);
        };
        match self.answered(response.request_id()) {
            Some(lookup) if leads_on(response) => {
                let asking = timeout(ANSWER_WAIT, self.ask_on(lookup, response.clone()));
                *response = asking.await.map_err(|_| io::ErrorKind::TimedOut)??;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    fn answered(&self, request_id: u64) -> Option<CommandLookupTopic> {
        let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        asked.remove(&request_id)
    }

    async fn ask_on(
        &self,
        mut lookup: CommandLookupTopic,
        mut response: CommandLookupTopicResponse,
    ) -> io::Result<CommandLookupTopicResponse> {
        for _ in 0..REDIRECTS_MAX {
            if !leads_on(&response) {
                return Ok(response);
            }
            lookup.authoritative = response.authoritative;
            response = self.ask(response.broker_service_url(), &lookup).await?;
        }
        Err(io::Error::other("brokers send each other on"))
    }

    async fn ask(
        &self,
        url: &str,
        lookup: &CommandLookupTopic,
    ) -> io::Result<CommandLookupTopicResponse> {
        let (from_broker, mut to_broker) = reach(host_and_port(url)).await?.into_split();
        let mut from_broker = Frames::of(from_broker);
        to_broker.write_all(&self.greeting).await?;
        loop {
            let Some(Heard::Frame(frame, _)) = from_broker.next().await? else {
                return Err(io::Error::other(format!("{url} hangs up")));
            };
            match frame.command.cmd {
                Some(Cmd::Connected(_)) => {
                    let command = BaseCommand::new(Cmd::LookupTopic(lookup.clone()));
                    let payload = None;
                    to_broker
                        .write_all(&encoded(&Frame { command, payload }))
                        .await?;
                }
                Some(Cmd::LookupTopicResponse(response)) => return Ok(response),
                Some(Cmd::Ping(_)) => {}
                _ => {
                    return Err(io::Error::other(format!(
                        "{url} does not let the client in"
                    )));
                }
            }
        }
    }
}

fn leads_on(response: &CommandLookupTopicResponse) -> bool {
    response.response() == LookupType::Redirect && response.broker_service_url.is_some()
}
