//! Reports what Hulse would delete. Pulsar applies retention, TTL, quotas and inactivity only to loaded
//! topics, and Hulse to all.

use crate::context::Pass;
use crate::dead_letters;
use crate::log::{Log, metadata_of};
use crate::report::FindingKind;
use anyhow::Result;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::replication::{Remotes, remote_of_cursor};
use hulse_events::{
    BacklogQuota, BacklogQuotaPolicy, CursorProperty, CursorRole, InactiveTopicMode,
};
use hulse_managed_ledger::retention::expired_count;
use hulse_model::{Position, TopicName};
use hulse_topic::TopicSettings;
use std::time::Duration;

const REPLICATED: &str = CursorProperty::Replicated.key();

pub(crate) async fn report(
    pass: &Pass<'_>,
    topic: &TopicName,
    log: &Log,
    settings: &TopicSettings,
) -> Result<()> {
    let (ranges, report) = (log.ranges(), |text: String| {
        pass.note(FindingKind::Deletion, topic, text)
    });
    let mut cursors = log.cursors.clone();
    let mut compaction = cursors.remove(COMPACTION_SUBSCRIPTION);
    // A broker creates it when it loads the topic.
    if settings.compaction.threshold_bytes > 0 && !settings.compaction.check_interval.is_zero() {
        compaction.get_or_insert(Cursor::at(ranges.start()));
    }
    let kept = dead_letters::kept(topic, log, settings);
    cursors.extend(kept.map(|cursor| ("its first subscription".to_owned(), cursor)));
    if let Remotes::Known(remotes) = &settings.replicators.remotes {
        let is_orphan = |name: &str| {
            remote_of_cursor(name).is_some_and(|it| !remotes.iter().any(|remote| remote == it))
        };
        for (name, cursor) in cursors.extract_if(.., |name, _| is_orphan(name)) {
            report(format!(
                "the replicator {name} with its backlog of {}: no policy names that cluster",
                entries(cursor.backlog(&ranges))
            ));
        }
    }
    let evicting = |quota: BacklogQuota| {
        quota.limit.filter(|_| {
            quota.policy == BacklogQuotaPolicy::ConsumerBacklogEviction
                && !settings.backlog_check_interval.is_zero()
        })
    };
    let ages = [
        (
            Some(settings.message_ttl).filter(|it| !it.is_zero()),
            "the message TTL",
        ),
        (
            evicting(settings.backlog_age).map(Duration::from_secs),
            "the backlog quota",
        ),
    ];
    for (age, cause) in ages {
        if let Some(age) = age.filter(|_| cursors.values().any(|it| it.backlog(&ranges) > 0)) {
            let up_to =
                last_published_before(pass, log, pass.now.0.saturating_sub(age.as_millis() as u64))
                    .await?;
            for (name, cursor) in &mut cursors {
                drop_backlog(
                    name,
                    cursor,
                    up_to,
                    &ranges,
                    &format!("older than {cause} of {} s", age.as_secs()),
                    &report,
                );
            }
        }
    }
    if let Some(limit) = evicting(settings.backlog_bytes) {
        let mut bytes = 0;
        let beyond = log.list.ledgers.iter().rfind(|it| {
            bytes += it.size.unsigned_abs();
            bytes > limit
        });
        for (name, cursor) in cursors.iter_mut().filter(|(_, it)| it.backlog(&ranges) > 0) {
            let up_to = beyond.map_or(Position::EARLIEST, |it| {
                Position::new(it.ledger, it.last_entry())
            });
            drop_backlog(
                name,
                cursor,
                up_to,
                &ranges,
                &format!("at most, beyond the backlog quota of {limit} bytes"),
                &report,
            );
        }
    }
    if !settings.subscription_expiry.is_zero() {
        for (name, cursor) in cursors.iter().filter(|(name, it)| {
            log.cursors.contains_key(*name)
                && CursorRole::of(name) == CursorRole::User
                && !it.properties().contains_key(REPLICATED)
        }) {
            let (backlog, seconds) = (
                entries(cursor.backlog(&ranges)),
                settings.subscription_expiry.as_secs(),
            );
            report(format!(
                "the subscription {name} with its backlog of {backlog}, after {seconds} s without a consumer"
            ));
        }
    }
    let consumed = cursors
        .values()
        .chain(&compaction)
        .map(Cursor::mark_delete)
        .min();
    let expired =
        &log.list.ledgers[..expired_count(&log.list.ledgers, consumed, &log.settings, pass.now)];
    if !expired.is_empty() {
        let entries = entries(expired.iter().map(|it| it.entries.unsigned_abs()).sum());
        let bytes: i64 = expired.iter().map(|it| it.size).sum();
        let view = if log.compacted.is_some() {
            "; the compacted view keeps the latest message of each key"
        } else {
            ""
        };
        report(format!(
            "{entries} of {bytes} bytes, which no subscription needs and retention does not keep{view}"
        ));
    }
    let policy = settings.inactive_topics;
    let has_backlog = |cursor: &Cursor| cursor.backlog(&ranges) > 0;
    let matches_mode = match policy.mode {
        InactiveTopicMode::NoSubscriptions => {
            let mut names = log.cursors.keys();
            compaction.is_none() && !names.any(|name| CursorRole::of(name).keeps_topic_active())
        }
        InactiveTopicMode::SubscriptionsCaughtUp => !compaction.as_ref().is_some_and(has_backlog),
    };
    let has_keys = (log.compacted.as_ref()).is_some_and(|view| view.entries > 0);
    let is_unused = matches_mode && !has_keys && !cursors.values().any(has_backlog);
    let kept_for = if ranges.is_empty() {
        Some(Duration::ZERO)
    } else {
        settings.retention_age
    };
    if let Some(kept_for) = kept_for.filter(|_| policy.is_enabled && is_unused) {
        let seconds = policy
            .duration_max
            .max(settings.inactive_duration_min)
            .max(kept_for)
            .as_secs();
        let entries = entries(ranges.count(ranges.start(), ranges.end()));
        report(format!(
            "the topic with its {entries}, schemas and policies, after {seconds} s without clients"
        ));
    }
    Ok(())
}

fn entries(count: u64) -> String {
    format!("{count} {}", if count == 1 { "entry" } else { "entries" })
}

fn drop_backlog(
    name: &str,
    cursor: &mut Cursor,
    up_to: Position,
    ranges: &EntryRanges,
    cause: &str,
    report: &impl Fn(String),
) {
    let before = cursor.backlog(ranges);
    *cursor = cursor.clone().with_acks(up_to, &Default::default(), []);
    cursor.clamp(ranges);
    if let dropped @ 1.. = before - cursor.backlog(ranges) {
        report(format!(
            "from the backlog of {name}, {} {cause}",
            entries(dropped)
        ));
    }
}

async fn last_published_before(pass: &Pass<'_>, log: &Log, time_ms: u64) -> Result<Position> {
    let ranges = log.readable();
    let (mut old, mut new, mut found) = (
        0_u64,
        ranges.count(ranges.start(), ranges.end()),
        Position::EARLIEST,
    );
    while let Some(position) = ranges
        .nth_after(ranges.start(), old.midpoint(new))
        .filter(|_| old < new)
    {
        match metadata_of(&log.read(pass, position, position.entry).await?[0])?.publish_time_ms
            < time_ms
        {
            true => (old, found) = (old.midpoint(new) + 1, position),
            false => new = old.midpoint(new),
        }
    }
    Ok(found)
}
