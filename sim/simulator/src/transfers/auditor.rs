//! A consumer of debits or credits that uses no transactions.

use super::Context;
use super::handle::{Handle, ID, News, Role};
use crate::violation::Violation;
use hulse_events::{AckId, AckKind, SubscriptionType, TopicCommand};
use hulse_model::{Instant, Position};

#[derive(Debug)]
pub(super) struct Auditor {
    consumer: Handle,
    is_ordered: bool,
    /// It acknowledges nothing before the drain, so each session reads the whole topic.
    rereads: bool,
    previous: Option<Position>,
    unacked: Vec<AckId>,
}

impl Auditor {
    pub fn all() -> [Auditor; 3] {
        [
            (1, SubscriptionType::Exclusive, true),
            (2, SubscriptionType::Exclusive, false),
            (3, SubscriptionType::Shared, false),
        ]
        .map(|(subscription, kind, rereads)| Auditor {
            consumer: Handle::new(Role::Consumer(subscription, kind)),
            is_ordered: kind == SubscriptionType::Exclusive,
            rereads,
            previous: None,
            unacked: Vec::new(),
        })
    }

    pub fn step(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        for news in self.consumer.poll(ctx)? {
            match news {
                News::Delivered(messages) => {
                    let position = messages[0].position;
                    if self.is_ordered
                        && let Some(previous) = self.previous.replace(position)
                    {
                        ctx.shared.checker.check_order(previous, position)?;
                    }
                    self.unacked.push(AckId {
                        position,
                        remaining: None,
                    });
                }
                News::Closed(_) => (self.previous, self.unacked) = (None, Vec::new()),
                _ => {}
            }
        }
        if !self.unacked.is_empty() && (ctx.draining || !self.rereads) {
            let ids = std::mem::take(&mut self.unacked);
            self.consumer.send(
                TopicCommand::Ack {
                    consumer_id: ID,
                    request_id: None,
                    kind: AckKind::Individual,
                    ids,
                },
                ctx,
            );
        }
        Ok(())
    }

    pub fn has_drained_since(&self, since: Instant) -> bool {
        self.consumer.has_drained_since(since)
    }

    pub fn close(&mut self, ctx: &mut Context<'_>) {
        self.consumer.close(ctx);
    }
}
