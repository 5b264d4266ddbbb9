//! Authentication of a connection, and the refresh of credentials that expire.
//!
//! The session does not check credentials. It emits `Authenticate` and waits for `Authenticated`,
//! one request at a time: first for the peer, then for the client behind it if the peer is a proxy.

use crate::authorization::{Action, GATEWAY_METHOD, Principal, Resource};
use crate::commands::{connect, non_empty};
use crate::error_responses::NO_REQUEST;
use crate::interface::{CloseReason, SessionEffect};
use crate::peer::PROTOCOL_VERSION;
use crate::session::{Context, Session};
use bytes::Bytes;
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::{Instant, WallTime};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    AuthData, CommandAuthChallenge, CommandAuthResponse, CommandConnect,
};
use std::fmt;
use std::time::Duration;

/// The challenge that asks a client for new credentials.
const REFRESH: &[u8] = b"PulsarAuthRefresh";

/// How sessions treat credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthenticationPolicy {
    /// Time between checks for expiry, and so the time to answer a challenge:
    /// `authenticationRefreshCheckSeconds`.
    pub refresh_check_interval: Duration,
    /// Whether a proxy must forward its client's credentials: `authenticateOriginalAuthData`.
    pub authenticate_original: bool,
}

/// Credentials to check. `Debug` omits the data.
#[derive(Clone, PartialEq, Eq)]
pub struct AuthenticationRequest {
    /// The method's name; `none` if the client gave none.
    pub method: String,
    /// The method's data.
    pub data: Bytes,
    /// The credentials are those of a proxy's client, to which the connection's certificate does
    /// not belong.
    pub is_original: bool,
}

impl fmt::Debug for AuthenticationRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticationRequest")
            .field("method", &self.method)
            .field("is_original", &self.is_original)
            .finish_non_exhaustive()
    }
}

/// What valid credentials prove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    /// The role.
    pub role: String,
    /// When the credentials expire.
    pub expires_at: Option<WallTime>,
}

/// The state of a connection that has presented credentials.
pub(crate) struct Authentication {
    policy: AuthenticationPolicy,
    supports_refresh: bool,
    /// The method of the credentials being checked or refreshed.
    method: String,
    /// Whether those are the credentials of a proxy's client.
    is_original: bool,
    /// An `Authenticate` effect has not been answered.
    is_checking: bool,
    stage: Stage,
}

enum Stage {
    /// Checking the peer's credentials.
    Peer(Original),
    /// Checking the credentials that this proxy role has forwarded.
    Forwarded(String),
    Connected(Lease),
}

/// The client behind the peer.
enum Original {
    Absent,
    Named(String),
    /// The caller of another broker's gateway.
    Impersonated(Principal),
    Forwarded(AuthenticationRequest),
}

struct Lease {
    current: Authenticated,
    /// A proxy would pass a challenge on to its client, so it cannot refresh its own credentials.
    is_refreshable: bool,
    next_check: Instant,
    /// Stays set until new credentials have been accepted.
    is_challenged: bool,
}

impl Authentication {
    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.stage {
            Stage::Connected(lease) => lease.current.expires_at.map(|_| lease.next_check),
            Stage::Peer(_) | Stage::Forwarded(_) => None,
        }
    }

    fn request(&mut self, ctx: &mut Context<'_>, request: AuthenticationRequest) {
        self.method.clone_from(&request.method);
        (self.is_original, self.is_checking) = (request.is_original, true);
        ctx.effects.push(SessionEffect::Authenticate(request));
    }
}

/// Starts checking the credentials in CONNECT.
pub(crate) fn start(
    session: &mut Session,
    ctx: &mut Context<'_>,
    policy: AuthenticationPolicy,
    command: CommandConnect,
) {
    let method = |name| non_empty(name).unwrap_or_else(|| "none".to_owned());
    let is_gateway = command.original_auth_method() == GATEWAY_METHOD;
    let original = match non_empty(command.original_principal) {
        name if is_gateway => Original::Impersonated(match (name, command.original_auth_data) {
            (None, _) => Principal::Anonymous,
            (Some(role), None) => Principal::Role(role),
            (Some(original), Some(proxy)) => Principal::Proxied { proxy, original },
        }),
        None => Original::Absent,
        Some(name) if !policy.authenticate_original => Original::Named(name),
        Some(_) => Original::Forwarded(AuthenticationRequest {
            method: method(command.original_auth_method),
            data: command.original_auth_data.unwrap_or_default().into(),
            is_original: true,
        }),
    };
    let state = session.authentication.insert(Box::new(Authentication {
        policy,
        supports_refresh: command
            .feature_flags
            .is_some_and(|it| it.supports_auth_refresh()),
        method: String::new(),
        is_original: false,
        is_checking: false,
        stage: Stage::Peer(original),
    }));
    let request = AuthenticationRequest {
        method: method(command.auth_method_name),
        data: command.auth_data.unwrap_or_default(),
        is_original: false,
    };
    state.request(ctx, request);
}

/// Handles the result of `Authenticate`.
pub(crate) fn on_result(
    session: &mut Session,
    ctx: &mut Context<'_>,
    result: Result<Authenticated, &'static str>,
) {
    let Some(state) = session.authentication.as_mut().filter(|it| it.is_checking) else {
        return;
    };
    state.is_checking = false;
    let current = match result {
        Ok(current) => current,
        Err(reason) => return reject(session, ctx, reason),
    };
    let role = current.role.clone();
    let mut is_refreshable = state.supports_refresh;
    let principal = match &mut state.stage {
        Stage::Peer(original) => match std::mem::replace(original, Original::Absent) {
            Original::Absent => Principal::Role(role),
            Original::Impersonated(caller) => {
                let (provider, peer) = (&session.authorization, Principal::Role(role));
                if let Err(error) = provider.authorize(&peer, Action::Impersonate, Resource::Broker)
                {
                    return connect::reject(session, ctx, error);
                }
                caller
            }
            Original::Named(original) => {
                is_refreshable = false;
                Principal::Proxied {
                    proxy: role,
                    original,
                }
            }
            Original::Forwarded(request) => {
                state.stage = Stage::Forwarded(role);
                return state.request(ctx, request);
            }
        },
        Stage::Forwarded(proxy) => Principal::Proxied {
            proxy: std::mem::take(proxy),
            original: role,
        },
        Stage::Connected(lease) if lease.current.role == role => {
            (lease.current, lease.is_challenged) = (current, false);
            return;
        }
        Stage::Connected(_) => return session.close(ctx, CloseReason::RoleChanged),
    };
    state.stage = Stage::Connected(Lease {
        current,
        is_refreshable,
        next_check: ctx.now.instant.after(state.policy.refresh_check_interval),
        is_challenged: false,
    });
    session.peer.principal = principal;
    connect::complete(session, ctx);
}

/// Handles AUTH_RESPONSE. As in Pulsar, it needs no challenge, keeps the method of CONNECT, and has
/// no response if it succeeds.
pub(crate) fn handle_response(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: CommandAuthResponse,
) {
    let Some(state) = &mut session.authentication else {
        let text = "Failed to authenticate: AUTH_RESPONSE without a challenge";
        let error = BrokerError::new(ErrorCode::AuthenticationError, text);
        session.send_error(ctx, NO_REQUEST, error);
        return session.close(ctx, CloseReason::UnexpectedAuthResponse);
    };
    if state.is_checking {
        session.counters.requests_ignored += 1;
        return;
    }
    let request = AuthenticationRequest {
        method: state.method.clone(),
        data: command
            .response
            .and_then(|it| it.auth_data)
            .unwrap_or_default(),
        is_original: state.is_original,
    };
    state.request(ctx, request);
}

/// Challenges or disconnects a client whose credentials have expired.
pub(crate) fn check_expiry(session: &mut Session, ctx: &mut Context<'_>) {
    let Some(state) = &mut session.authentication else {
        return;
    };
    let Stage::Connected(lease) = &mut state.stage else {
        return;
    };
    if ctx.now.instant < lease.next_check {
        return;
    }
    lease.next_check = ctx.now.instant.after(state.policy.refresh_check_interval);
    if lease
        .current
        .expires_at
        .is_none_or(|at| ctx.now.wall.0 < at.0)
    {
        return;
    }
    if !lease.is_refreshable {
        return session.close(
            ctx,
            CloseReason::CredentialsExpired("it cannot refresh them"),
        );
    }
    if lease.is_challenged {
        return session.close(
            ctx,
            CloseReason::CredentialsExpired("it did not refresh them in time"),
        );
    }
    lease.is_challenged = true;
    let challenge = CommandAuthChallenge {
        challenge: Some(AuthData {
            auth_method_name: Some(state.method.clone()),
            auth_data: Some(Bytes::from_static(REFRESH)),
        }),
        protocol_version: Some(session.peer.protocol_version.min(PROTOCOL_VERSION)),
        server_version: None,
    };
    session.send(ctx, Cmd::AuthChallenge(challenge));
}

/// Only the log gets the reason.
fn reject(session: &mut Session, ctx: &mut Context<'_>, reason: &'static str) {
    let error = BrokerError::new(ErrorCode::AuthenticationError, "Failed to authenticate");
    session.send_error(ctx, NO_REQUEST, error);
    session.close(ctx, CloseReason::AuthenticationFailed(reason));
}
