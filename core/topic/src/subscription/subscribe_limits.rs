//! Limits on SUBSCRIBE: the enabled subscription types and the subscribe rate per consumer.

use crate::context::Context;
use crate::rate_limiter::RateLimiter;
use hulse_events::{AddConsumer, SubscriptionType};
use hulse_model::ConsumerId;
use std::collections::BTreeMap;

/// Maximum number of tracked consumers. Replenished limiters are evicted first, then arbitrary
/// ones.
const TRACKED_MAX: usize = 10_000;

/// One limiter per consumer, identified by host, name and id as in Pulsar.
#[derive(Debug, Default)]
pub(crate) struct SubscribeRateLimiter {
    by_consumer: BTreeMap<(String, String, ConsumerId), RateLimiter>,
}

/// Returns the error text if the consumer may not subscribe now.
pub(super) fn check_subscribe_limits(
    add: &AddConsumer,
    ctx: &mut Context<'_>,
) -> Result<(), String> {
    let kind = add.subscription_type;
    if !ctx.config.settings.subscription_types.contains(&kind) {
        let name = kind.name();
        return Err(format!(
            "Topic[{}] doesn't support {name} sub type!",
            ctx.config.name
        ));
    }
    if kind == SubscriptionType::KeyShared && !ctx.config.settings.key_shared.is_enabled {
        return Err("Key_Shared subscription is disabled by broker.".to_owned());
    }
    let rate = ctx.config.settings.subscribe_rate;
    if rate.messages == 0 {
        return Ok(());
    }
    // The clock may start at zero with the process. Shift it so that a new consumer has a full
    // burst.
    let now = ctx.now.instant.after(rate.period);
    let by_consumer = &mut ctx.shared.subscribe_limiter.by_consumer;
    if by_consumer.len() >= TRACKED_MAX {
        by_consumer.retain(|_, throttle| !throttle.is_replenished(now));
    }
    if by_consumer.len() >= TRACKED_MAX {
        by_consumer.pop_first();
    }
    let host = add.address.rsplit_once(':').map_or("", |(host, _)| host);
    let consumer = (host.to_owned(), add.name.clone(), add.consumer_id);
    let throttle = by_consumer
        .entry(consumer)
        .or_insert_with(|| RateLimiter::new(rate));
    throttle.set_rate(rate);
    // Charging after the fact would admit one too many, so test the charge on a copy first.
    let mut after = throttle.clone();
    after.consume(1, 0, now);
    if after.blocked_until(now).is_some() {
        return Err("Subscribe limited by subscribe rate limit per consumer.".to_owned());
    }
    *throttle = after;
    Ok(())
}
