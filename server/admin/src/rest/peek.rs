//! `GET /hulse/peek/DOMAIN/TENANT/NAMESPACE/TOPIC[/subscription/NAME]`: a page of entries as JSON,
//! decompressed and split into messages. This is a Hulse extension; Pulsar returns one entry, with
//! its key in a header that cannot hold all characters.

use super::messages::MESSAGE_BYTES_MAX;
use super::prelude::*;
use hulse_console::Page;
use hulse_events::{EntrySelector, StoredEntry};
use hulse_managed_ledger::LedgerDetails;
use hulse_model::Position;
use hulse_model::number::whole;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek as peek_metadata;
use serde_json::{Value, json};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_peek = OnTopic(TopicOp::PeekMessages);
    routes.under("/hulse/peek/{topic-domain}/{tenant}/{namespace}/{topic}")
        .route(GET, "", may_peek, ServingCluster, peek)
        .route(GET, "/subscription/{subName}", may_peek, ServingCluster, peek);
}

const ENTRIES_DEFAULT: usize = 10;
const ENTRIES_MAX: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
struct PeekQuery {
    start: Option<String>,
    count: Option<String>,
    backward: Flag,
}

async fn peek(
    api: Api,
    memory: ResponseMemory,
    PersistentTopic(topic): PersistentTopic,
    target: Target,
    Query(query): Query<PeekQuery>,
) -> ApiResult<Json<Value>> {
    let count = query.count.as_deref().map_or(Some(ENTRIES_DEFAULT), whole);
    let Some(count @ 1..=ENTRIES_MAX) = count else {
        let text = format!("count must be from 1 to {ENTRIES_MAX}");
        return Err(ApiError::new(400, text));
    };
    let mut next = Some(first(target.subscription(), &query)?);
    let reason = "A partitioned topic has no messages of its own; peek at one of its partitions";
    api.broker.require_non_partitioned(&topic, reason).await?;
    let snapshot = api.broker.stats(&topic).await?;
    // Reading would create the subscription.
    if let Some(name) = target.subscription()
        && !snapshot
            .stats
            .subscriptions
            .iter()
            .any(|one| one.name == name)
    {
        let text = format!("Subscription {name} not found for topic {topic}");
        return Err(ApiError::new(404, text));
    }
    memory.reserve_for_messages().await?;
    let mut page = Page::new(MESSAGE_BYTES_MAX);
    let mut labels = Vec::new();
    while page.has_room(count)
        && let Some(selector) = next.take()
        && let Some(entry) = api.broker.read(&topic, selector.clone()).await?
    {
        next = match selector {
            EntrySelector::Unacked { subscription, n } => Some(EntrySelector::Unacked {
                subscription,
                n: n + 1,
            }),
            _ if query.backward.is_true() => {
                before(&snapshot.log.ledgers, entry.position).map(EntrySelector::At)
            }
            _ => after(&snapshot.log.ledgers, entry.position).map(EntrySelector::At),
        };
        if let Some(name) = target.subscription()
            && is_returned_to_another(&entry, name)
        {
            continue;
        }
        if snapshot.stats.transactions.is_some() {
            match api.broker.entry_state(&topic, entry.position).await? {
                Some(state) => labels.push(state.label()),
                None => continue,
            }
        }
        // Decompression can be slow.
        let add = move || {
            page.add(entry.position.to_string(), &entry.body);
            page
        };
        let failed = |error| ApiError::new(500, format!("cannot render the entry: {error}"));
        page = tokio::task::spawn_blocking(add).await.map_err(failed)?;
    }
    let next = match next {
        Some(EntrySelector::At(position)) => Some(position.to_string()),
        Some(EntrySelector::Unacked { n, .. }) => Some(n.to_string()),
        _ => None,
    };
    let mut body = json!({ "next": next });
    let mut entries = page.into_entries();
    for (entry, label) in entries.iter_mut().zip(labels) {
        entry["txnState"] = label.into();
    }
    body["entries"] = Value::Array(entries);
    Ok(Json(body))
}

/// Such a dead letter is in a subscription's backlog until a consumer passes it, and never delivered.
fn is_returned_to_another(entry: &StoredEntry, subscription: &str) -> bool {
    let headers = EntryHeaders::parse(&entry.body).ok();
    let metadata = headers.and_then(|headers| peek_metadata(headers.metadata).ok());
    let addressee = metadata.and_then(|metadata| metadata.only_for);
    addressee.is_some_and(|name| name != subscription.as_bytes())
}

fn first(subscription: Option<&str>, query: &PeekQuery) -> ApiResult<EntrySelector> {
    let (start, is_backward) = (query.start.as_deref(), query.backward.is_true());
    if let Some(name) = subscription {
        let n = whole::<u32>(start.unwrap_or("1"));
        let n = n.filter(|n| *n > 0 && !is_backward).ok_or_else(|| {
            let text = "a subscription is read forward, and start counts its entries from 1";
            ApiError::new(400, text)
        })?;
        return Ok(EntrySelector::Unacked {
            subscription: name.to_owned(),
            n: n.into(),
        });
    }
    let Some(start) = start else {
        return Ok(match is_backward {
            true => EntrySelector::FromLast(1),
            false => EntrySelector::FromFirst(1),
        });
    };
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
    let numbers = start.split_once(':');
    match numbers.and_then(|(ledger, entry)| number(ledger).zip(number(entry))) {
        Some((ledger, entry)) => Ok(EntrySelector::At(Position::new(ledger, entry))),
        None => {
            let text =
                format!("'{start}' is not a message id; expected LEDGER:ENTRY, such as 3:17");
            Err(ApiError::new(400, text))
        }
    }
}

fn after(ledgers: &[LedgerDetails], position: Position) -> Option<Position> {
    ledgers.iter().find_map(|one| {
        let next = position.after().max(Position::new(one.ledger, 0));
        (next.ledger == one.ledger && next.entry < one.entries as i64).then_some(next)
    })
}

fn before(ledgers: &[LedgerDetails], position: Position) -> Option<Position> {
    if position.entry > 0 {
        return Some(position.before());
    }
    let mut earlier = ledgers.iter().rev();
    let found = earlier.find(|one| one.ledger < position.ledger && one.entries > 0)?;
    Some(Position::new(found.ledger, found.entries as i64 - 1))
}
