//! Admission checks for a consumer's Key_Shared policy and hash ranges, with Pulsar's error
//! messages.

use super::sticky::validate_ranges;
use crate::context::ClientKey;
use crate::dispatch::Dispatcher;
use hulse_events::{AddConsumer, ErrorCode, KeySharedPolicy, SubscriptionType};

/// Why a consumer is not admitted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeySharingError {
    /// Final: no liveness probe is needed.
    Rejected(ErrorCode, String),
    /// This existing consumer owns some of the requested hashes.
    RangeConflict(ClientKey),
}

impl Dispatcher {
    /// `add` must match the subscription's type, if it has one.
    pub(crate) fn check_key_sharing(&self, add: &AddConsumer) -> Result<(), KeySharingError> {
        let assign = |text| KeySharingError::Rejected(ErrorCode::ConsumerAssignError, text);
        let has_hash_ranges = match add.subscription_type {
            SubscriptionType::KeyShared => add.keys.is_sticky,
            SubscriptionType::Exclusive => !add.keys.hash_ranges.is_empty(),
            SubscriptionType::Shared | SubscriptionType::Failover => false,
        };
        if has_hash_ranges {
            validate_ranges(&add.keys.hash_ranges).map_err(assign)?;
        }
        let Some(keys) = self
            .key_shared
            .as_ref()
            .filter(|_| !self.consumers.is_empty())
        else {
            return Ok(());
        };
        if let Some(text) = policy_mismatch(&keys.sharing, &add.keys) {
            let text = format!("Subscription is of different type. {text}");
            return Err(KeySharingError::Rejected(ErrorCode::ConsumerBusy, text));
        }
        if let Some(text) = keys.capacity_error() {
            return Err(assign(text));
        }
        match keys.conflict(&add.keys.hash_ranges) {
            Some(client_key) => Err(KeySharingError::RangeConflict(client_key)),
            None => Ok(()),
        }
    }

    /// The error for a consumer whose hash ranges overlap those of `by`.
    pub(crate) fn range_conflict_error(&self, by: ClientKey) -> (ErrorCode, String) {
        let owner = self
            .consumers
            .iter()
            .find(|consumer| consumer.client_key == by);
        let (name, address) = owner.map_or(("", ""), |consumer| {
            (&consumer.name, &consumer.info.address)
        });
        let text = format!(
            "Range conflict with consumer Consumer{{consumerId={}, consumerName={name}, address={address}}}",
            by.1
        );
        (ErrorCode::ConsumerAssignError, text)
    }
}

fn policy_mismatch(existing: &KeySharedPolicy, requested: &KeySharedPolicy) -> Option<String> {
    let mode = |sharing: &KeySharedPolicy| match sharing.is_sticky {
        true => "STICKY",
        false => "AUTO_SPLIT",
    };
    if existing.is_sticky != requested.is_sticky {
        return Some(format!(
            "Active subscription key_shared mode of '{}' is different than the connecting consumer's key_shared \
             mode '{}'.",
            mode(existing),
            mode(requested)
        ));
    }
    let text = match (existing.out_of_order, requested.out_of_order) {
        (true, false) => {
            "Active subscription allows out of order delivery while the connecting consumer does not allow it."
        }
        (false, true) => {
            "Active subscription does not allow out of order delivery while the connecting consumer allows it."
        }
        _ => return None,
    };
    Some(text.to_owned())
}
