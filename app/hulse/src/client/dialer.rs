//! Keeps the connections of `produce`, `consume` and `tail` on the broker that was named.

use crate::connection_options::ConnectionOptions;
use crate::endpoint::{is_http, is_tls};
use crate::http_client::WebClient;
use futures_util::future::BoxFuture;
use hulse_client::gateway::{Dialed, Dialer};
use hulse_connection::named_broker::NamedBroker;
use reqwest::Upgraded;
use std::io;
use tokio::sync::Mutex;

pub struct NamedDialer {
    service_url: String,
    named: NamedBroker,
    way: Way,
}

enum Way {
    /// The URL names a binary port, or the client will refuse it.
    Binary,
    /// The web port takes the binary protocol. The first connection is open.
    Upgrade(WebClient, Mutex<Option<Upgraded>>),
    /// The web port only answers lookups.
    Lookups(WebClient),
}

impl NamedDialer {
    pub async fn new(url: &str, options: &ConnectionOptions) -> Result<NamedDialer, String> {
        let tls = options.settings(url)?.tls;
        let named_at = |url: &str| NamedBroker::new(url, &tls).map_err(|error| error.to_string());
        let (mut service_url, named) = (url.to_owned(), named_at(url)?);
        let (scheme, web_scheme) = if is_tls(url) {
            ("pulsar+ssl", "https")
        } else {
            ("pulsar", "http")
        };
        let first = &named.addresses()[0];
        let web = WebClient::new(&format!("{web_scheme}://{first}"), options);
        let is_plain =
            url.trim_end_matches('/').matches('/').count() == 2 && !url.contains(['?', '@']);
        let way = match web.ok().filter(|_| is_http(url) && is_plain) {
            None => Way::Binary,
            // Only the client itself goes on to another host.
            Some(web) if named.addresses().len() > 1 => Way::Lookups(web),
            Some(web) => match web.upgrade().await {
                Ok(stream) => {
                    service_url = format!("{scheme}://{first}");
                    Way::Upgrade(web, Mutex::new(Some(stream)))
                }
                Err(_) => Way::Lookups(web),
            },
        };
        Ok(NamedDialer {
            service_url,
            named,
            way,
        })
    }

    /// The URL for the client.
    pub fn service_url(&self) -> &str {
        &self.service_url
    }

    async fn open(&self, address: &str) -> io::Result<Dialed> {
        let resolved = match &self.way {
            Way::Lookups(web) => (web.check(address).await)
                .map(|()| address.to_owned())
                .map_err(|error| error.to_string()),
            _ => self.named.resolve(address).await,
        };
        Ok(match (resolved, &self.way) {
            (Ok(address), Way::Upgrade(web, first)) if address == self.named.addresses()[0] => {
                let first = first.lock().await.take();
                Dialed::Stream(Box::new(match first {
                    Some(stream) => stream,
                    None => web.upgrade().await.map_err(io::Error::other)?,
                }))
            }
            (Ok(address), _) => Dialed::Address(address),
            (Err(reason), _) => Dialed::Forbidden(reason),
        })
    }
}

impl Dialer for NamedDialer {
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Dialed>> {
        Box::pin(self.open(address))
    }
}
