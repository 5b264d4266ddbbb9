//! Carries the brokers' warnings about cursors that could not be stored from their threads to the model.

use crate::world::World;
use hulse_reference_model::{Log, Model};
use std::net::Ipv4Addr;
use std::sync::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Metadata};

/// Each warning's broker, topic and subscription.
static UNREAD: Mutex<Vec<(Ipv4Addr, String, String)>> = Mutex::new(Vec::new());

pub fn is_warning(metadata: &Metadata<'_>) -> bool {
    metadata.is_event() && *metadata.level() == Level::WARN
}

/// Called on the broker's thread, for any warning.
pub fn record(event: &Event<'_>) {
    event.record(&mut |_: &Field, value: &dyn std::fmt::Debug| {
        let text = format!("{value:?}");
        if let Some((subject, _)) = text.split_once("': failed to store acks")
            && let Some((topic, subscription)) = subject.split_once(": subscription '")
        {
            let host = hulse_sim_os::Process::current().host();
            let mut unread = UNREAD.lock().expect("a panic ends the run");
            unread.push((host, topic.to_owned(), subscription.to_owned()));
        }
    });
}

/// Tells the model of the failures since the last call.
pub fn pass_on(world: &World, model: &mut Model) {
    let failures = std::mem::take(&mut *UNREAD.lock().expect("a panic ends the run"));
    for (host, topic, name) in failures {
        if let Some(machine) = world.machines().find(|machine| machine.host() == host)
            && let Some(log) = Log::parse(machine.site, &topic)
            && let Some(subscription) = model.find_subscription(log, &name)
        {
            model.see_failed_save(subscription, log);
        }
    }
}
