//! Admission checks for a consumer's Key_Shared policy and hash ranges, with Pulsar's error
//! messages.

use super::KeyShared;
use crate::dispatch::consumers::Consumers;
use hulse_events::{AddConsumer, ErrorCode, KeySharedPolicy, SubscriptionType};
use hulse_hash_ranges::validate_ranges;
use hulse_model::SessionId;

/// Why a consumer is not admitted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeySharingError {
    pub code: ErrorCode,
    pub text: String,
    /// The session of a consumer that owns some of the hashes. It may turn out to be gone.
    pub owner: Option<SessionId>,
}

/// `keys` is set if Key_Shared consumers are connected.
pub(in crate::dispatch) fn check_key_sharing(
    add: &AddConsumer,
    keys: Option<&KeyShared>,
    consumers: &Consumers,
) -> Result<(), KeySharingError> {
    let assign = |text| KeySharingError {
        code: ErrorCode::ConsumerAssignError,
        text,
        owner: None,
    };
    let has_hash_ranges = match add.subscription_type {
        SubscriptionType::KeyShared => add.keys.is_sticky,
        SubscriptionType::Exclusive => !add.keys.hash_ranges.is_empty(),
        SubscriptionType::Shared | SubscriptionType::Failover => false,
    };
    if has_hash_ranges {
        validate_ranges(&add.keys.hash_ranges).map_err(assign)?;
    }
    let Some(keys) = keys else { return Ok(()) };
    if let Some(text) = policy_mismatch(&keys.sharing, &add.keys) {
        let text = format!("Subscription is of different type. {text}");
        return Err(KeySharingError {
            code: ErrorCode::ConsumerBusy,
            ..assign(text)
        });
    }
    if let Some(text) = keys.selector.capacity_error() {
        return Err(assign(text));
    }
    let Some(owner) = keys
        .selector
        .conflict(&add.keys.hash_ranges)
        .and_then(|owner| consumers.find(owner))
    else {
        return Ok(());
    };
    let ((session, id), name, address) = (owner.client_key, &owner.name, &owner.info.address);
    let text = format!(
        "Range conflict with consumer Consumer{{consumerId={id}, consumerName={name}, address={address}}}"
    );
    Err(KeySharingError {
        owner: Some(session),
        ..assign(text)
    })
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
