//! The handshake with credentials, proxies, and refresh. The expected steps follow Pulsar's
//! `ServerCnx`.

use hulse_events::BrokerError;
use hulse_model::{Now, SessionId, WallTime};
use hulse_pulsar_wire::client_frame::ClientFrame;
use hulse_session::{
    Action, Authenticated, AuthenticationPolicy, AuthorizationProvider, Principal, Resource,
    Session, SessionEffect, SessionInput, SessionSettings,
};
use hulse_transcript::{node, parse_command, print_command};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const CONNECT: &str =
    r#"CONNECT client_version="c" protocol_version=21 auth_method_name="token" auth_data="a""#;
const CAN_REFRESH: &str = "feature_flags={supports_auth_refresh=true}";
const FORWARDED: &str =
    r#"original_principal="admin" original_auth_method="basic" original_auth_data="o""#;
const RESPONSE: &str = r#"AUTH_RESPONSE response={auth_method_name="none" auth_data="b"}"#;

/// Remembers the last principal that it was asked about.
#[derive(Default)]
struct Recorder(Mutex<Option<Principal>>);

impl AuthorizationProvider for Recorder {
    fn authorize(&self, who: &Principal, _: Action, _: Resource<'_>) -> Result<(), BrokerError> {
        *self.0.lock().unwrap() = Some(who.clone());
        Ok(())
    }
}

struct Fixture {
    session: Session,
    recorder: Arc<Recorder>,
    seconds: u64,
}

impl Fixture {
    /// Sends CONNECT with more fields.
    fn connect(authenticate_original: bool, fields: &str) -> Fixture {
        let settings = SessionSettings {
            authentication: Some(AuthenticationPolicy {
                refresh_check_interval: Duration::from_secs(10),
                authenticate_original,
            }),
            keepalive_interval: Duration::from_secs(1000),
            ..SessionSettings::with_service_urls(String::new(), None)
        };
        let (recorder, now) = (Arc::new(Recorder::default()), Now::at_millis(0));
        let session = Session::new(
            SessionId(1),
            settings.into(),
            recorder.clone(),
            String::new(),
            now,
        );
        let mut fixture = Fixture {
            session,
            recorder,
            seconds: 0,
        };
        assert_eq!(
            fixture.send(&format!("{CONNECT} {fields}")),
            "check token a"
        );
        fixture
    }

    fn handle(&mut self, input: SessionInput) -> String {
        let mut effects = Vec::new();
        self.session
            .handle(Now::at_millis(self.seconds * 1000), input, &mut effects);
        let describe = |effect| match effect {
            SessionEffect::WakeAt(_) => None,
            SessionEffect::SendFrame(frame) => {
                Some(print_command(&frame.command.to_base_command()))
            }
            SessionEffect::Close { reason } => Some(format!("close: {reason}")),
            SessionEffect::Authenticate(it) => {
                let whose = if it.is_original { " original" } else { "" };
                Some(format!(
                    "check{whose} {} {}",
                    it.method,
                    it.data.escape_ascii()
                ))
            }
            other => panic!("{other:?}"),
        };
        effects
            .into_iter()
            .filter_map(describe)
            .collect::<Vec<_>>()
            .join("; ")
    }

    fn send(&mut self, line: &str) -> String {
        let command = parse_command(&node::parse(line.trim()).unwrap()).unwrap();
        self.handle(SessionInput::Frame(ClientFrame::new(
            command.cmd.unwrap(),
            None,
        )))
    }

    fn accept(&mut self, role: &str, expiry_seconds: Option<u64>) -> String {
        self.handle(SessionInput::Authenticated(Ok(Authenticated {
            role: role.to_owned(),
            expires_at: expiry_seconds.map(|seconds| WallTime(seconds * 1000)),
        })))
    }

    /// Advances to the session's next deadline.
    fn wait(&mut self) -> (u64, String) {
        self.seconds = self.session.next_deadline().0 / 1_000_000_000;
        (self.seconds, self.handle(SessionInput::Timeout))
    }

    fn principal(&self) -> Option<Principal> {
        self.recorder.0.lock().unwrap().clone()
    }

    /// A connection whose credentials have expired and which has just been challenged.
    fn challenged() -> Fixture {
        let mut fixture = Fixture::connect(false, CAN_REFRESH);
        fixture.accept("alice", Some(15));
        assert_eq!(fixture.wait(), (10, String::new()));
        let (seconds, challenge) = fixture.wait();
        assert!(
            seconds == 20 && challenge.starts_with("AUTH_CHALLENGE"),
            "{challenge}"
        );
        assert!(challenge.contains("PulsarAuthRefresh"), "{challenge}");
        fixture
    }
}

fn proxied(original: &str) -> Option<Principal> {
    let (proxy, original) = ("proxy".to_owned(), original.to_owned());
    Some(Principal::Proxied { proxy, original })
}

#[test]
fn connected_follows_valid_credentials() {
    let mut fixture = Fixture::connect(true, "");
    assert!(!fixture.session.is_connected());
    assert!(fixture.accept("alice", None).starts_with("CONNECTED"));
    assert_eq!(
        fixture.principal(),
        Some(Principal::Role("alice".to_owned()))
    );
    assert_eq!(fixture.wait(), (1000, "PING".to_owned()));
}

#[test]
fn nothing_is_served_while_credentials_are_checked() {
    let lookup = r#"LOOKUP topic="t" request_id=1"#;
    for line in [lookup, CONNECT, RESPONSE] {
        let mut fixture = Fixture::connect(false, "");
        assert!(fixture.send(line).starts_with("close"), "{line}");
        assert_eq!(fixture.accept("alice", None), "");
        assert_eq!(fixture.principal(), None);
    }
    assert!(Fixture::connect(false, "").wait().1.starts_with("close"));
}

#[test]
fn invalid_credentials_get_an_error_without_the_reason() {
    let mut refreshing = Fixture::challenged();
    refreshing.send(RESPONSE);
    let mut forwarding = Fixture::connect(true, FORWARDED);
    forwarding.accept("proxy", None);
    for mut fixture in [Fixture::connect(false, ""), refreshing, forwarding] {
        let effects = fixture.handle(SessionInput::Authenticated(Err("why")));
        let end = r#"error=AuthenticationError message="Failed to authenticate"; close: authentication failed: why"#;
        assert!(
            effects.starts_with("ERROR") && effects.ends_with(end),
            "{effects}"
        );
    }
}

#[test]
fn a_refresh_keeps_the_method_and_extends_the_connection() {
    let mut fixture = Fixture::challenged();
    assert_eq!(fixture.send(RESPONSE), "check token b");
    assert_eq!(fixture.send(RESPONSE), "");
    assert_eq!(fixture.accept("alice", Some(35)), "");
    assert_eq!(fixture.wait(), (30, String::new()));
    assert!(fixture.wait().1.starts_with("AUTH_CHALLENGE"));
}

#[test]
fn a_refresh_cannot_change_the_role() {
    let mut fixture = Fixture::challenged();
    fixture.send(RESPONSE);
    assert!(fixture.accept("admin", None).starts_with("close"));
}

#[test]
fn expired_credentials_that_are_not_refreshed_end_the_connection() {
    let mut unchecked = Fixture::challenged();
    unchecked.send(RESPONSE);
    for mut fixture in [Fixture::challenged(), unchecked] {
        assert!(fixture.wait().1.ends_with("did not refresh them in time"));
    }
    for fields in ["", &format!("{CAN_REFRESH} {FORWARDED}")] {
        let mut fixture = Fixture::connect(false, fields);
        fixture.accept("proxy", Some(5));
        assert!(
            fixture.wait().1.ends_with("cannot refresh them"),
            "{fields}"
        );
    }
}

#[test]
fn the_original_principal_is_the_named_one_or_that_of_its_credentials() {
    let mut fixture = Fixture::connect(false, FORWARDED);
    fixture.accept("proxy", None);
    assert_eq!(fixture.principal(), proxied("admin"));

    let mut fixture = Fixture::connect(true, &format!("{CAN_REFRESH} {FORWARDED}"));
    assert_eq!(fixture.accept("proxy", None), "check original basic o");
    assert!(fixture.accept("alice", Some(5)).starts_with("CONNECTED"));
    assert_eq!(fixture.principal(), proxied("alice"));
    assert!(fixture.wait().1.starts_with("AUTH_CHALLENGE"));
    assert_eq!(fixture.send(RESPONSE), "check original basic b");
    assert_eq!(fixture.accept("alice", None), "");
}
