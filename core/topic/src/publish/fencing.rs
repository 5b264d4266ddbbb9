//! Producer access modes (Shared, Exclusive, WaitForExclusive, ExclusiveWithFencing), fencing and
//! the topic epoch.
//!
//! The epoch increases whenever a new producer gains exclusive access, and is persisted before the
//! producer is notified. A reconnecting owner presents its epoch; a value lower than the topic's
//! means that another producer has had the topic since.

use super::Publisher;
use crate::admission_queue::{AdmissionQueue, AdmissionRequest, PendingAdmission, WaitsFor};
use crate::context::{ClientKey, Context};
use hulse_events::{AccessMode, AddProducer, ErrorCode, LogError, LogRequest};
use hulse_model::SessionId;

/// The log property that stores the epoch. The name is Pulsar's.
pub(crate) const EPOCH_PROPERTY: &str = "pulsar.topic.epoch";

/// The exclusive access state of a topic.
#[derive(Debug, Default)]
pub(super) struct ExclusiveAccess {
    /// The epoch of the latest owner, if there ever was one.
    pub epoch: Option<u64>,
    state: State,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Free,
    /// Reserved for a candidate while the epoch is written. `candidate` is `None` if it has
    /// disconnected.
    Granting {
        op_id: u64,
        epoch: u64,
        name: String,
        candidate: Option<(SessionId, Box<AddProducer>)>,
        /// The epoch is persisted, and admission only waits for earlier appends or disk space.
        stored: bool,
    },
    /// Held by this producer.
    Held { client_key: ClientKey, name: String },
}

impl ExclusiveAccess {
    /// The name of the owner or candidate.
    pub fn owner(&self) -> Option<&str> {
        match &self.state {
            State::Free => None,
            State::Granting { name, .. } | State::Held { name, .. } => Some(name),
        }
    }

    /// The key of the owner.
    pub fn client_key(&self) -> Option<ClientKey> {
        match &self.state {
            State::Held { client_key, .. } => Some(*client_key),
            _ => None,
        }
    }

    /// The session of the owner or candidate.
    fn session(&self) -> Option<SessionId> {
        match &self.state {
            State::Held { client_key, .. } => Some(client_key.0),
            State::Granting { candidate, .. } => Some(candidate.as_ref()?.0),
            State::Free => None,
        }
    }

    pub fn is_granting(&self) -> bool {
        matches!(self.state, State::Granting { .. })
    }

    pub fn is_candidate(&self, client_key: ClientKey) -> bool {
        let State::Granting {
            candidate: Some((session, add)),
            ..
        } = &self.state
        else {
            return false;
        };
        (*session, add.producer_id) == client_key
    }

    /// Removes the candidate if it matches. The reservation lasts until the log replies.
    pub fn take_candidate(
        &mut self,
        matches: impl Fn(ClientKey) -> bool,
    ) -> Option<PendingAdmission> {
        let State::Granting { candidate, .. } = &mut self.state else {
            return None;
        };
        let (session, request) = candidate
            .take_if(|(session, add)| matches((*session, add.producer_id)))
            .map(|(session, add)| (session, AdmissionRequest::Producer(add)))?;
        let waits_for = WaitsFor::Exclusive;
        Some(PendingAdmission {
            session,
            request,
            waits_for,
        })
    }

    /// The error for a returning owner if another producer has had exclusive access since.
    fn stale_epoch_error(&self, add: &AddProducer) -> Option<String> {
        // A candidate counts even though its epoch is not persisted yet.
        let pending_epoch = match &self.state {
            State::Granting {
                epoch,
                candidate: Some(_),
                ..
            } => Some(*epoch),
            _ => None,
        };
        let (producer_epoch, current) = (add.topic_epoch?, pending_epoch.max(self.epoch)?);
        (producer_epoch < current).then(|| {
            format!("Topic epoch has already moved. Current epoch: {current}, Producer epoch: {producer_epoch}")
        })
    }

    /// Restores the epoch from the log properties.
    pub fn restore(&mut self, properties: &[(String, String)]) -> Result<(), String> {
        let stored = properties.iter().find(|(key, _)| key == EPOCH_PROPERTY);
        self.epoch = match stored {
            None => None,
            Some((key, value)) => Some(value.parse().map_err(|error| {
                format!("property {key} is '{value}', which is not a valid epoch: {error}")
            })?),
        };
        Ok(())
    }
}

/// The result of checking a producer's access mode against the existing producers.
pub(super) enum AccessDecision {
    /// Admit as a shared producer.
    Shared,
    /// Grant exclusive access.
    Grant,
    Reject(ErrorCode, String),
    Wait(WaitsFor),
}

impl Publisher {
    /// The epoch of the latest exclusive producer, if there ever was one.
    pub(crate) fn epoch(&self) -> Option<u64> {
        self.producers.exclusive.epoch
    }

    /// Restores the epoch from the log properties.
    pub(crate) fn restore_epoch(&mut self, properties: &[(String, String)]) -> Result<(), String> {
        self.producers.exclusive.restore(properties)
    }

    /// Whether this producer is being granted exclusive access.
    pub(crate) fn is_candidate(&self, client_key: ClientKey) -> bool {
        self.producers.exclusive.is_candidate(client_key)
    }

    /// Removes the producer that is being granted exclusive access.
    pub(crate) fn take_candidate(&mut self) -> Option<PendingAdmission> {
        self.producers.exclusive.take_candidate(|_| true)
    }

    /// `live_session` has just passed a liveness probe.
    pub(super) fn evaluate_access(
        &self,
        admissions: &AdmissionQueue,
        session: SessionId,
        add: &AddProducer,
        live_session: Option<SessionId>,
    ) -> AccessDecision {
        let exclusive = &self.producers.exclusive;
        let is_claimed = exclusive.owner().is_some() || admissions.has_exclusive_waiter();
        let existing = || {
            let name = exclusive.owner().unwrap_or("null");
            format!("Topic has an existing exclusive producer: {name}")
        };
        if add.access_mode == AccessMode::Shared {
            return match is_claimed {
                true => AccessDecision::Reject(ErrorCode::ProducerBusy, existing()),
                false => AccessDecision::Shared,
            };
        }
        if let Some(text) = exclusive.stale_epoch_error(add) {
            // Reject it before it can fence the current owner.
            return AccessDecision::Reject(ErrorCode::ProducerFenced, text);
        }
        match add.access_mode {
            AccessMode::Shared | AccessMode::ExclusiveWithFencing => AccessDecision::Grant,
            AccessMode::WaitForExclusive if is_claimed || !self.producers.is_empty() => {
                AccessDecision::Wait(WaitsFor::Exclusive)
            }
            AccessMode::Exclusive if is_claimed => {
                // The owner may have reconnected before its old connection was detected as dead, so
                // probe that connection.
                let same = exclusive.session().filter(|owner| {
                    add.name.as_deref() == exclusive.owner()
                        && *owner != session
                        && Some(*owner) != live_session
                });
                match same {
                    Some(owner) => AccessDecision::Wait(WaitsFor::Probe(owner)),
                    None => AccessDecision::Reject(ErrorCode::ProducerFenced, existing()),
                }
            }
            AccessMode::Exclusive if !self.producers.is_empty() => {
                let text = "Topic has existing shared producers".to_owned();
                AccessDecision::Reject(ErrorCode::ProducerFenced, text)
            }
            AccessMode::WaitForExclusive | AccessMode::Exclusive => AccessDecision::Grant,
        }
    }

    /// Fences the other producers if the access mode requires it, and persists the epoch.
    pub(crate) fn grant_exclusive(
        &mut self,
        session: SessionId,
        mut add: Box<AddProducer>,
        name: String,
        ctx: &mut Context<'_>,
    ) {
        if add.access_mode == AccessMode::ExclusiveWithFencing {
            self.fence_producers(ctx);
        }
        let before = match self.producers.exclusive.state {
            // No client has seen this epoch, but it may be on disk.
            State::Granting { epoch, .. } => Some(epoch),
            _ => self.producers.exclusive.epoch,
        };
        let epoch = add
            .topic_epoch
            .filter(|producer_epoch| before.is_none_or(|before| *producer_epoch >= before))
            .unwrap_or_else(|| before.map_or(0, |before| before.saturating_add(1)));
        let op_id = ctx.next_op_id();
        if !ctx.config.is_non_persistent() {
            ctx.send_log_request(LogRequest::SetProperties {
                op_id,
                changes: vec![(EPOCH_PROPERTY.to_owned(), Some(epoch.to_string()))],
            });
        }
        add.name = Some(name.clone());
        self.producers.exclusive.state = State::Granting {
            op_id,
            epoch,
            name,
            candidate: Some((session, add)),
            stored: false,
        };
        if ctx.config.is_non_persistent() {
            self.on_epoch_stored(op_id, Ok(()), ctx);
        }
    }

    fn fence_producers(&mut self, ctx: &mut Context<'_>) {
        let candidate = self.producers.exclusive.take_candidate(|_| true);
        let waiting = ctx
            .admissions
            .take(|pending| pending.waits_for == WaitsFor::Exclusive);
        for pending in candidate.into_iter().chain(waiting) {
            pending.reject(ErrorCode::ProducerFenced, "Fenced out", ctx);
        }
        self.disconnect_producers(ctx);
    }

    /// Handles the result of the epoch write.
    pub(crate) fn on_epoch_stored(
        &mut self,
        reply_op_id: u64,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        let exclusive = &mut self.producers.exclusive;
        let State::Granting {
            op_id,
            epoch,
            candidate,
            stored,
            ..
        } = &mut exclusive.state
        else {
            return;
        };
        // An older reply belongs to a candidate that was fenced.
        if *op_id != reply_op_id {
            return;
        }
        match result {
            Ok(()) => {
                *stored = true;
                exclusive.epoch = Some(*epoch);
                self.admit_candidate(ctx);
            }
            Err(error) => {
                let candidate = candidate.take();
                exclusive.state = State::Free;
                let text = format!(
                    "{}: the topic's epoch cannot be stored: {error}",
                    ctx.config.name
                );
                if let Some((session, add)) = candidate {
                    let pending = PendingAdmission {
                        session,
                        request: AdmissionRequest::Producer(add),
                        waits_for: WaitsFor::Exclusive,
                    };
                    pending.reject(ErrorCode::PersistenceError, &text, ctx);
                }
                ctx.report(text);
                self.promote_next(ctx);
            }
        }
    }

    /// Admits the candidate once the epoch is persisted and no append blocks it.
    pub(crate) fn admit_candidate(&mut self, ctx: &mut Context<'_>) {
        let exclusive = &self.producers.exclusive;
        let State::Granting {
            name,
            candidate,
            stored: true,
            ..
        } = &exclusive.state
        else {
            return;
        };
        let waits = candidate.is_some() && self.has_pending_publish(name);
        if self.producers.fenced || waits || ctx.config.disk_full_error().is_some() {
            return;
        }
        let exclusive = &mut self.producers.exclusive;
        let granting = std::mem::take(&mut exclusive.state);
        let State::Granting {
            name, candidate, ..
        } = granting
        else {
            return;
        };
        let Some((session, add)) = candidate else {
            return self.promote_next(ctx);
        };
        let client_key = (session, add.producer_id);
        exclusive.state = State::Held {
            client_key,
            name: name.clone(),
        };
        self.connect_producer(client_key, name, *add, ctx);
    }

    /// Frees exclusive access if this producer held it.
    pub(super) fn release_exclusive(&mut self, client_key: ClientKey) {
        if self.producers.exclusive.client_key() == Some(client_key) {
            self.producers.exclusive.state = State::Free;
        }
    }

    /// Grants exclusive access to the longest waiting producer, if no producer is connected and the
    /// disk is not nearly full.
    pub(crate) fn promote_next(&mut self, ctx: &mut Context<'_>) {
        let producers = &self.producers;
        let is_taken = producers.exclusive.owner().is_some() || !producers.is_empty();
        if is_taken || producers.fenced || ctx.config.disk_full_error().is_some() {
            return;
        }
        while let Some(pending) = ctx.admissions.take_first_for_exclusive() {
            let AdmissionRequest::Producer(add) = &pending.request else {
                return;
            };
            let Some(text) = self.producers.exclusive.stale_epoch_error(add) else {
                // The name was assigned when it was queued.
                let name = add.name.clone().unwrap_or_default();
                return self.grant_exclusive(pending.session, add.clone(), name, ctx);
            };
            // A producer earlier in the queue has advanced the epoch.
            pending.reject(ErrorCode::ProducerFenced, &text, ctx);
        }
    }

    pub(crate) fn reject_candidate(
        &mut self,
        code: ErrorCode,
        message: &str,
        ctx: &mut Context<'_>,
    ) {
        if let Some(pending) = self.producers.exclusive.take_candidate(|_| true) {
            pending.reject(code, message, ctx);
        }
    }

    /// Removes the candidate if it matches.
    pub(crate) fn drop_candidate(
        &mut self,
        matches: impl Fn(ClientKey) -> bool,
        ctx: &mut Context<'_>,
    ) -> Option<PendingAdmission> {
        let dropped = self.producers.exclusive.take_candidate(matches);
        self.admit_candidate(ctx);
        dropped
    }

    /// Frees exclusive access after all producers were disconnected.
    pub(super) fn clear_exclusive_owner(&mut self) {
        if self.producers.exclusive.client_key().is_some() {
            self.producers.exclusive.state = State::Free;
        }
    }
}
