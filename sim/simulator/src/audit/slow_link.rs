//! A link that moves bytes is alive: a message crosses the edge link even if that takes several
//! keep-alive intervals.

use crate::client::{self, Client, admin};
use crate::deployment::{
    EDGE_NAME, FORWARDED_PROBE, KEEP_ALIVE_INTERVAL, Machine, PULLED_PROBE, Role,
};
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{dice, faults, outcome};
use serde_json::Value;

const PAYLOAD_BYTES: usize = 5000;

/// How long the slow link needs for the payload. The longer time exceeds the timeouts of the link's own
/// requests and pings.
const TRANSFER_SECONDS: [u64; 2] = [3 * KEEP_ALIVE_INTERVAL.as_secs(), 100];

/// How long a message may take without a fault. The edge broker must first discover its topic.
const RECOVERY_SECONDS: u64 = 60;

/// A topic that the edge link copies from the site `source`.
struct Probe {
    world: &'static World,
    source: usize,
    topic: &'static str,
}

pub async fn check_slow_link(world: &'static World) {
    if let Some(edge) = world.plan.edge()
        && world.has(Switch::SlowLink)
    {
        let (source, topic) = dice::pick(&[(edge, FORWARDED_PROBE), (0, PULLED_PROBE)]);
        let probe = Probe {
            world,
            source,
            topic,
        };
        if let Err(error) = probe.cross(&world.sites[edge].machines[0]).await {
            super::stuck(world, "no recovery", format!("{topic}: {error}")).await;
        }
    }
}

impl Probe {
    /// Reports a stall on the slow link. Fails if the link does not even work at full speed.
    async fn cross(&self, edge: &Machine) -> Result<(), String> {
        let is_pulled = self.source != edge.site;
        if is_pulled {
            let request = format!("PUT persistent/{}/subscription/{EDGE_NAME}", self.topic);
            // A broker that an earlier check has stopped may still be starting.
            let subscribe = async || {
                let response = admin::call(self.world, self.source, &request, Value::Null).await;
                response.accept(&[409])
            };
            eventually(RECOVERY_SECONDS, subscribe).await?;
        }
        self.publish(b"first").await?;
        self.wait_until_copied(RECOVERY_SECONDS).await?;

        let brokers = self.world.sites[0].all(Role::Broker);
        let links = Vec::from_iter(
            brokers
                .iter()
                .flat_map(|broker| [(edge.host(), broker.host()), (broker.host(), edge.host())]),
        );
        let transfer_seconds = dice::pick(&TRANSFER_SECONDS);
        let transfer = async {
            self.publish(&[0; PAYLOAD_BYTES]).await?;
            self.wait_until_copied(2 * transfer_seconds).await
        };
        let bytes_per_second = PAYLOAD_BYTES as u64 / transfer_seconds;
        if let Err(error) = faults::slow_down(&links, bytes_per_second, transfer).await {
            let text = format!("{} at {bytes_per_second} bytes/s: {error}", self.topic);
            outcome::violated("slow link stalls", text, None);
        }
        self.wait_until_copied(RECOVERY_SECONDS).await
    }

    async fn publish(&self, payload: &[u8]) -> Result<(), String> {
        let client = Client::new(self.world);
        let publish =
            async || client::publish_payload(&client, self.source, self.topic, payload).await;
        let published = eventually(RECOVERY_SECONDS, publish).await;
        published.map_err(|error| format!("a publish gets {error:?}"))
    }

    /// Waits until the topic's only cursor, which is the link's, has passed the last entry.
    async fn wait_until_copied(&self, seconds: u64) -> Result<(), String> {
        let path = format!("persistent/{}/stats", self.topic);
        let is_copied = async || {
            let stats = admin::get(self.world, self.source, &path).await?;
            let replicator = stats["replication"]
                .as_object()
                .and_then(|all| all.values().next());
            let backlog = match replicator {
                Some(replicator) => &replicator["replicationBacklog"],
                None => &stats["subscriptions"][EDGE_NAME]["msgBacklog"],
            };
            if *backlog == 0 {
                Ok(())
            } else {
                Err(format!("the link has a backlog of {backlog}"))
            }
        };
        eventually(seconds, is_copied).await
    }
}
