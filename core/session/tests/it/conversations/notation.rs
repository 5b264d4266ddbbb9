//! The notation of session transcripts: one line per input or output.
//!
//! ```text
//! # a comment
//! with message_permits_enabled=false         session settings; must come first
//! client "Pulsar-Java-v4.0.0" 21             the handshake, which is not shown
//! C: PING                                    the client sends a command
//! C: SEND producer_id=1 sequence_id=0 + "hello"       ... with an entry (see `entries`)
//! C! 00000009                                the client sends raw bytes
//! T> ProducerReady request_id=1 ...          a topic sends an event
//! at 30s                                     time advances
//! written                                    all queued frames are written
//! revoke                                     from now on every action is denied
//! peer gone | shutdown
//!
//! B: PONG                                    the broker sends a command
//! T< persistent://public/default/t FindTopic request_id=1     a command to a topic
//! D< public/default persistent=true request_id=1              a topic list request
//! => pause reading | resume reading | close: reason
//! ```
//!
//! The first group is input, the second expected output.

pub mod commands;
pub mod entries;
pub mod topic_messages;

use hulse_model::{Now, SessionId};
use hulse_pulsar_wire::frame::{Frame, FrameError, decode_frame, max_frame_size};
use hulse_session::{
    Action, AllowAll, AuthorizationProvider, OutFrame, Principal, Resource, Session, SessionEffect,
    SessionInput,
};
use hulse_session::{ServiceAddress, SessionSettings, WrittenFrames};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Rejects all actions except the listed ones.
pub struct AllowOnly(&'static [Action]);

impl AllowOnly {
    fn from_name(name: &str) -> Option<AllowOnly> {
        match name {
            "closed" => Some(AllowOnly(&[])),
            "connect-only" => Some(AllowOnly(&[Action::Connect])),
            "subscribe-only" => Some(AllowOnly(&[Action::Connect, Action::Subscribe])),
            "produce-only" => Some(AllowOnly(&[
                Action::Connect,
                Action::OpenProducer,
                Action::Send,
            ])),
            "open-only" => Some(AllowOnly(&[
                Action::Connect,
                Action::OpenProducer,
                Action::Subscribe,
            ])),
            _ => None,
        }
    }
}

impl AuthorizationProvider for AllowOnly {
    fn authorize(
        &self,
        _: &Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ::hulse_events::BrokerError> {
        if self.0.contains(&action) {
            return Ok(());
        }
        let target = match resource {
            Resource::Broker => "the broker".to_owned(),
            Resource::Namespace(name) => format!("namespace {name}"),
            Resource::Topic(topic) => format!("topic {topic}"),
            Resource::Subscription(topic, name) => format!("subscription {name} of {topic}"),
        };
        let text = format!("{action:?} not allowed on {target}");
        Err(::hulse_events::BrokerError::new(
            ::hulse_events::ErrorCode::AuthorizationError,
            text,
        ))
    }
}

/// The runner's provider, which denies everything after `revoke`.
struct Revocable(Arc<dyn AuthorizationProvider>, Arc<AtomicBool>);

impl AuthorizationProvider for Revocable {
    fn authorize(
        &self,
        principal: &Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ::hulse_events::BrokerError> {
        match self.1.load(Ordering::Relaxed) {
            true => AllowOnly(&[]).authorize(principal, action, resource),
            false => self.0.authorize(principal, action, resource),
        }
    }
}

/// Drives a session from transcript lines.
pub struct TranscriptRunner {
    settings: SessionSettings,
    authorization: Arc<dyn AuthorizationProvider>,
    is_revoked: Arc<AtomicBool>,
    session: Option<Session>,
    now: Now,
    unwritten: WrittenFrames,
}

impl TranscriptRunner {
    pub fn new() -> TranscriptRunner {
        let settings = SessionSettings {
            server_version: "Hulse".to_owned(),
            ..SessionSettings::with_service_urls("pulsar://localhost:6650".to_owned(), None)
        };
        TranscriptRunner {
            settings,
            authorization: Arc::new(AllowAll),
            is_revoked: Arc::default(),
            session: None,
            now: Now::at_millis(0),
            unwritten: WrittenFrames::new(),
        }
    }

    /// Runs an input line and returns the session's output lines.
    pub fn play(&mut self, line: &str) -> Vec<String> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let input = match word {
            "with" => {
                self.set(rest);
                return Vec::new();
            }
            "client" => {
                let (version, protocol) = rest.rsplit_once(' ').expect("client \"version\" number");
                let connect =
                    format!("CONNECT client_version={version} protocol_version={protocol}");
                self.handle(SessionInput::Frame(commands::parse_frame(&connect).into()));
                return Vec::new();
            }
            "C:" => SessionInput::Frame(commands::parse_frame(rest).into()),
            "C!" => match self.frame_of_bytes(rest) {
                Ok(frame) => SessionInput::Frame(frame.into()),
                Err(error) => SessionInput::InvalidFrame(error),
            },
            "T>" => SessionInput::Event(topic_messages::parse(rest)),
            "at" => {
                let millis = rest
                    .strip_suffix('s')
                    .and_then(|seconds| seconds.parse::<f64>().ok());
                self.now = Now::at_millis((millis.expect("a number of seconds") * 1000.0) as u64);
                SessionInput::Timeout
            }
            "written" => SessionInput::FramesWritten(std::mem::take(&mut self.unwritten)),
            "revoke" => {
                self.is_revoked.store(true, Ordering::Relaxed);
                let (session, mut effects) = (self.session.as_mut(), Vec::new());
                session
                    .expect("a session")
                    .recheck_permissions(self.now, &mut effects);
                let print = |effect| print(effect, &mut self.unwritten);
                return effects.iter().filter_map(print).collect();
            }
            "peer" => SessionInput::Disconnected,
            "shutdown" => SessionInput::Shutdown,
            _ => panic!("invalid transcript line: {line}"),
        };
        self.handle(input)
    }

    fn set(&mut self, line: &str) {
        assert!(self.session.is_none(), "settings come first: {line}");
        let number = |value: &str| value.parse::<u64>().expect("a number");
        for (name, value) in line
            .split(' ')
            .map(|pair| pair.split_once('=').expect("name=value"))
        {
            match name {
                "gate" => {
                    self.authorization = Arc::new(
                        AllowOnly::from_name(value).expect("a known authorization provider"),
                    )
                }
                "transactions_enabled" => self.settings.transactions_enabled = value == "true",
                "message_permits_enabled" => {
                    self.settings.message_permits_enabled = value == "true"
                }
                "max_message_size" => self.settings.max_message_size = number(value) as u32,
                "pending_publishes_max" => self.settings.pending_publishes_max = number(value),
                "passing_publishes_max" => {
                    self.settings.non_persistent_publishes_max = number(value) as usize
                }
                "liveness_probe_timeout_s" => {
                    self.settings.liveness_probe_timeout = Duration::from_secs(number(value));
                }
                "pending_requests_max" => self.settings.pending_requests_max = number(value),
                "pending_large_requests_max" => {
                    self.settings.pending_large_requests_max = number(value)
                }
                "unwritten_answer_bytes_max" => {
                    self.settings.unwritten_response_bytes_max = number(value)
                }
                "handles_max" => self.settings.handles_max = number(value) as usize,
                "handles_said_bytes_max" => {
                    self.settings.handles_metadata_bytes_max = number(value) as usize;
                }
                "watches_max" => self.settings.watches_max = number(value) as usize,
                "topic_watchers_offered" => self.settings.topic_watchers_enabled = value == "true",
                "assigned_addresses_told" => {
                    self.settings.send_assigned_broker_url = value == "true"
                }
                "topics_patterns_evaluated" => {
                    self.settings.pattern_evaluation_enabled = value == "true"
                }
                "broker_service_url" => {
                    let tls = Some(
                        value
                            .replace("pulsar:", "pulsar+ssl:")
                            .replace("6650", "6651"),
                    );
                    let settings = SessionSettings::with_service_urls(value.to_owned(), tls);
                    self.settings.listeners = settings.listeners;
                }
                "listener" => {
                    let (name, url) = value.split_once('@').expect("name@url");
                    let address = ServiceAddress {
                        url: Some(url.to_owned()),
                        url_tls: None,
                    };
                    let from_name = &mut self.settings.listeners.named;
                    from_name.insert(name.to_owned(), Arc::new(address));
                }
                "listener_of_port" => {
                    self.settings.listeners.port_listener = Some(value.to_owned());
                }
                other => panic!("unknown setting {other}"),
            }
        }
    }

    fn frame_of_bytes(&self, hex: &str) -> Result<Frame, FrameError> {
        let mut bytes = bytes::BytesMut::from(entries::from_hex(hex).as_slice());
        let frame = decode_frame(&mut bytes, max_frame_size(self.settings.max_message_size))?;
        Ok(frame.expect("a whole frame"))
    }

    fn handle(&mut self, input: SessionInput) -> Vec<String> {
        let session = self.session.get_or_insert_with(|| {
            let settings = Arc::new(self.settings.clone());
            let address = "client:1".to_owned();
            Session::new(
                SessionId(7),
                settings,
                Arc::new(Revocable(
                    self.authorization.clone(),
                    self.is_revoked.clone(),
                )),
                address,
                Now::at_millis(0),
            )
        });
        let mut effects = Vec::new();
        session.handle(self.now, input, &mut effects);
        effects
            .iter()
            .filter_map(|effect| print(effect, &mut self.unwritten))
            .collect()
    }
}

fn print(effect: &SessionEffect, unwritten: &mut WrittenFrames) -> Option<String> {
    Some(match effect {
        SessionEffect::SendFrame(OutFrame {
            command,
            payload,
            token,
        }) => {
            unwritten.add(*token);
            let command = &command.to_base_command();
            let entry = payload
                .as_ref()
                .map(|entry| format!(" + {}", entries::print(entry)));
            format!(
                "B: {}{}",
                commands::print(command),
                entry.unwrap_or_default()
            )
        }
        SessionEffect::Command(to_topic) => {
            assert_eq!(to_topic.session, SessionId(7));
            format!(
                "T< {} {}",
                to_topic.topic,
                topic_messages::print(&to_topic.command)
            )
        }
        SessionEffect::CreatePartitionedTopic {
            request_id,
            topic,
            partitions,
        } => format!("D< make {topic} partitions={partitions} request_id={request_id}"),
        SessionEffect::ListTopics(request) => {
            let pattern = request.pattern.as_ref();
            let pattern = pattern.map_or(String::new(), |pattern| format!(" pattern={pattern:?}"));
            let watch = request.watcher_id;
            let watch = watch.map_or(String::new(), |watcher| format!(" watcher_id={watcher}"));
            format!(
                "D< {} persistent={} non_persistent={}{pattern}{watch} request_id={}",
                request.namespace, request.persistent, request.non_persistent, request.request_id
            )
        }
        SessionEffect::Authenticate(request) => format!("D< {request:?}"),
        SessionEffect::FindOwner(request) => format!("D< {request:?}"),
        SessionEffect::JoinGroup { consumer_id, .. } => format!("D< consumer {consumer_id} joins"),
        SessionEffect::LeaveGroup { consumer_id } => format!("D< consumer {consumer_id} leaves"),
        SessionEffect::EndWatch { watcher_id } => format!("D< end of watch {watcher_id}"),
        SessionEffect::WakeAt(_) | SessionEffect::Warn(..) => return None,
        SessionEffect::PauseReading => "=> pause reading".to_owned(),
        SessionEffect::ResumeReading => "=> resume reading".to_owned(),
        SessionEffect::Close { reason } => format!("=> close: {reason}"),
    })
}
