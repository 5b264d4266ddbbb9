//! A watcher of a namespace's topics on one broker hears of a topic that any broker creates.

use crate::client::{self, Client};
use crate::outcome;
use crate::world::{World, eventually};
use hulse_pulsar_wire::proto::CommandWatchTopicList;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::time::Duration;
use tokio::time::timeout;

const SECONDS: u64 = 20;

pub async fn check_topic_list(world: &'static World) {
    let client = Client::new(world);
    let watch_and_create = async || {
        let topic = format!("public/default/probe-{}", world.now().as_nanos());
        let mut route = client.any_broker(0).route();
        route
            .connection
            .send(Cmd::WatchTopicList(CommandWatchTopicList {
                request_id: Some(route.id),
                watcher_id: Some(route.id),
                namespace: Some("public/default".to_owned()),
                topics_pattern: Some(format!("persistent://{topic}")),
                topics_hash: None,
            }));
        route.response().await.map_err(|it| format!("{it:?}"))?;
        let published = client::publish(&client, 0, &topic).await;
        published.map(|()| route).map_err(|it| format!("{it:?}"))
    };
    let text = match eventually(SECONDS, watch_and_create).await {
        Ok(mut route) => match timeout(Duration::from_secs(SECONDS), route.next()).await {
            Ok(Some((Cmd::WatchTopicUpdate(it), _))) if it.new_topics.len() == 1 => return,
            other => format!("the watcher gets {other:?}"),
        },
        Err(text) => text,
    };
    outcome::violated("unreported topic", text, None);
}
