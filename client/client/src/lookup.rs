//! Finds the broker of a topic for which no producer or consumer is opened.

use crate::requests::unexpected;
use crate::{Error, ErrorKind, Result};
use hulse_pulsar_wire::client::Route;
use hulse_pulsar_wire::proto::CommandLookupTopic;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;

/// As in the Java client.
const REDIRECTS_MAX: u32 = 20;

/// Which of a broker's addresses the client uses.
pub(crate) struct Listener {
    pub is_tls: bool,
    pub name: Option<String>,
}

impl Listener {
    /// A lookup without its request id.
    pub fn request(&self, topic: &str) -> CommandLookupTopic {
        CommandLookupTopic {
            topic: Some(topic.to_owned()),
            advertised_listener_name: self.name.clone(),
            ..Default::default()
        }
    }

    /// Follows the redirects. `send` sends a lookup to a broker, or for `None` to the service URL.
    pub async fn find_owner<F: Future<Output = Result<Cmd>>>(
        &self,
        topic: &str,
        send: impl Fn(Option<Route>, CommandLookupTopic) -> F,
    ) -> Result<Route> {
        let (mut asked, mut request) = (None, self.request(topic));
        for _ in 0..=REDIRECTS_MAX {
            let response = match send(asked, request.clone()).await? {
                Cmd::LookupTopicResponse(response) => response,
                other => return Err(unexpected(&other)),
            };
            let url = match self.is_tls {
                true => response.broker_service_url_tls(),
                false => response.broker_service_url(),
            };
            match (response.response(), Route::from_lookup(&response, url)) {
                (LookupType::Failed, _) => {
                    return Err(Error::from_broker(response.error, response.message()));
                }
                (_, None) => break,
                (LookupType::Connect, Some(route)) => return Ok(route),
                (LookupType::Redirect, route) => {
                    (asked, request.authoritative) = (route, response.authoritative)
                }
            }
        }
        let text = format!("the lookup of {topic} led to no broker");
        Err(Error::new(ErrorKind::Unavailable, text))
    }
}
