//! The Rust client `pulsar`, unmodified, as a guest of a running broker.
//!
//! ```text
//! guest PULSAR_URL HTTP_URL KEYS_DIR [scenario ...]   against a broker that somebody else runs
//! guest --own HULSE_BINARY KEYS_DIR [scenario ...]    starts its own, where the scenario needs to kill it
//! ```
//!
//! Prints a line per scenario, `ok NAME`, `gap NAME: what the client lacks` or `FAILED NAME: why`, and ends with 1 if
//! any failed. With GUEST_SMALL in the environment, what is large is small: for recordings.

mod acks;
mod asking;
mod crashes;
mod dead_letters;
mod keyed;
mod place;
mod positions;
mod producers;
mod storms;
mod subscriptions;
mod together;

use place::Place;
use std::process::ExitCode;
use tokio::runtime::Builder;

/// What went wrong.
type Problem = Box<dyn std::error::Error + Send + Sync>;
/// What every scenario gives back.
type Outcome = Result<(), Problem>;

/// Scenarios against one broker.
const VISITS: [&str; 28] = [
    "together",
    "exclusive",
    "shared",
    "key_shared_churn",
    "failover",
    "access_modes",
    "wait_for_exclusive",
    "readers",
    "seek",
    "partitions_by_key",
    "pattern",
    "cumulative",
    "batches",
    "batch_receive",
    "negative_ack",
    "nack_storm",
    "seek_races_acks",
    "producer_crash",
    "delayed",
    "dead_letters",
    "dead_letters_of_subscription",
    "last_message_id",
    "compressions",
    "schemas",
    "unsubscribe",
    "names_and_properties",
    "thousand_producers",
    "non_persistent",
];

/// Scenarios with a broker of their own.
const OWN_VISITS: [&str; 1] = ["kill_with_resend"];

/// What the client lacks, by the scenario that it cannot play.
const GAPS: [(&str, &str); 8] = [
    (
        "compaction",
        "the `pulsar` crate does not skip the messages that compaction removed from a batch",
    ),
    (
        "batches_and_partial_acks",
        "the `pulsar` crate acknowledges a batch only as a whole",
    ),
    ("retry_topic", "the `pulsar` crate has no retry topics"),
    ("table_view", "the `pulsar` crate has no table views"),
    (
        "zero_queue",
        "the `pulsar` crate takes a receiver queue of 0 for one of 1000",
    ),
    (
        "chunks",
        "the `pulsar` crate neither cuts messages into chunks nor puts them together",
    ),
    (
        "seek_chunks",
        "the `pulsar` crate neither cuts messages into chunks nor puts them together",
    ),
    ("encryption", "the `pulsar` crate does not encrypt"),
];

async fn play(name: &str, place: &mut Place) -> Outcome {
    match name {
        "together" => together::work(place).await,
        "exclusive" => subscriptions::exclusive(place).await,
        "shared" => subscriptions::shared(place).await,
        "key_shared_churn" => keyed::churn(place).await,
        "failover" => subscriptions::failover(place).await,
        "partitions_by_key" => subscriptions::partitions_by_key(place).await,
        "pattern" => subscriptions::pattern(place).await,
        "unsubscribe" => subscriptions::unsubscribe(place).await,
        "non_persistent" => subscriptions::non_persistent(place).await,
        "cumulative" => acks::cumulative(place).await,
        "batches" => acks::batches(place).await,
        "batch_receive" => acks::batch_receive(place).await,
        "negative_ack" => acks::negative_ack(place).await,
        "dead_letters" => dead_letters::of_client(place).await,
        "dead_letters_of_subscription" => dead_letters::of_subscription(place).await,
        "nack_storm" => storms::nack_storm(place).await,
        "seek_races_acks" => storms::seek_races_acks(place).await,
        "producer_crash" => crashes::producer_crash(place).await,
        "delayed" => storms::delayed(place).await,
        "readers" => positions::readers(place).await,
        "seek" => positions::seek(place).await,
        "last_message_id" => positions::last_message_id(place).await,
        "access_modes" => producers::access_modes(place).await,
        "wait_for_exclusive" => producers::wait_for_exclusive(place).await,
        "compressions" => producers::compressions(place).await,
        "schemas" => producers::schemas(place).await,
        "names_and_properties" => producers::names_and_properties(place).await,
        "thousand_producers" => producers::thousand_producers(place).await,
        "kill_with_resend" => producers::kill_with_resend(place).await,
        other => Err(format!("there is no scenario {other}").into()),
    }
}

fn main() -> std::io::Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut runtime = if arguments.first().is_some_and(|first| first == "--own") {
        // `Place::kill` pauses the client by blocking this one thread.
        Builder::new_current_thread()
    } else {
        Builder::new_multi_thread()
    };
    Ok(runtime.enable_all().build()?.block_on(run(arguments)))
}

async fn run(arguments: Vec<String>) -> ExitCode {
    if let [first, url, topic, count] = arguments.as_slice()
        && first == crashes::SENDS_UNTIL_KILLED
    {
        return crashes::send_until_killed(url, topic, count).await;
    }
    let [url, http, _keys, wanted @ ..] = arguments.as_slice() else {
        eprintln!(
            "usage: guest PULSAR_URL HTTP_URL KEYS_DIR [scenario ...] | guest --own HULSE_BINARY KEYS_DIR [scenario ...]"
        );
        return ExitCode::from(2);
    };
    let own = url == "--own";
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|one| one == name);
    let mut code = ExitCode::SUCCESS;
    let visits = if own { &OWN_VISITS[..] } else { &VISITS[..] };
    for name in visits.iter().filter(|name| is_wanted(name)) {
        let outcome = async {
            let mut place = match own {
                true => Place::own(http).await?,
                false => Place::of(url, http),
            };
            play(name, &mut place).await
        };
        match outcome.await {
            Ok(()) => println!("ok {name}"),
            Err(problem) => {
                println!("FAILED {name}: {}", problem.to_string().replace('\n', " "));
                code = ExitCode::FAILURE;
            }
        }
    }
    for (name, why) in GAPS.iter().filter(|(name, _)| !own && is_wanted(name)) {
        println!("gap {name}: {why}");
    }
    code
}
