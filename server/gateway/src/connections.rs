//! A client that acts as a caller.
//!
//! It reaches this broker through memory. To another it presents this broker's credentials and names
//! the caller, whose permissions alone then count.

use crate::memory::{Account, Metered};
use crate::{Caller, Gateway, Refusal};
use futures_util::future::BoxFuture;
use hulse_broker::handle::{Urls, check_descriptor, connect_in_process};
use hulse_client::Client;
use hulse_client::gateway::{self, Dialed, Dialer, Io, OriginalPrincipal};
use hulse_session::Principal;
use hulse_session::authorization::GATEWAY_METHOD;
use hulse_util::credentials::Credentials;
use std::io;
use std::ops::Deref;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use tokio::net::TcpStream;

/// Its connections end when it is dropped.
pub(crate) struct CallerClient {
    client: Client,
    dialer: Arc<BrokerDialer>,
}

struct BrokerDialer {
    gateway: Arc<Gateway>,
    caller: Caller,
    account: Arc<Account>,
    own_url: String,
}

impl CallerClient {
    pub async fn connect(gateway: &Arc<Gateway>, caller: Caller) -> Result<CallerClient, Refusal> {
        let broker = &gateway.broker;
        let own = &broker.session_settings.listeners.main;
        let own = Urls {
            plain: own.url.clone(),
            tls: own.url_tls.clone(),
        };
        let url = own.select(broker.cluster.is_some() && broker.settings.tls.client_enabled);
        let no_port = "brokerClientTlsEnabled is set, but this broker has no TLS port";
        let url = url.ok_or_else(|| Refusal::new(500, no_port))?;
        let original = original_principal(&caller.principal);
        // Without a caller to name, the broker's credentials would make it a superuser.
        let credentials = match original {
            Some(_) => broker.broker_credentials.clone(),
            None => Credentials::none(),
        };
        let dialer = Arc::new(BrokerDialer {
            gateway: Arc::clone(gateway),
            caller,
            account: gateway.memory.open(),
            own_url: url.to_owned(),
        });
        let client = gateway::Caller(original).client(url, credentials);
        let client = gateway::with_dialer(client, dialer.clone())
            .connect()
            .await?;
        Ok(CallerClient { client, dialer })
    }

    pub fn gateway(&self) -> &Arc<Gateway> {
        &self.dialer.gateway
    }

    pub fn caller(&self) -> &Caller {
        &self.dialer.caller
    }

    pub fn account(&self) -> &Arc<Account> {
        &self.dialer.account
    }
}

impl Deref for CallerClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Drop for CallerClient {
    fn drop(&mut self) {
        gateway::abort(&self.client);
    }
}

fn original_principal(principal: &Principal) -> Option<OriginalPrincipal> {
    let (role, data) = match principal.clone() {
        Principal::Anonymous => return None,
        Principal::Role(role) => (role, None),
        Principal::Proxied { proxy, original } => (original, Some(proxy)),
    };
    let method = GATEWAY_METHOD.to_owned();
    Some(OriginalPrincipal { role, method, data })
}

impl BrokerDialer {
    async fn open(&self, address: &str) -> io::Result<Box<dyn Io>> {
        let Gateway { broker, stage, .. } = &*self.gateway;
        let (scheme, own_address) = self.own_url.split_once("://").unwrap_or_default();
        if broker.cluster.is_none() || address == own_address {
            let Caller {
                peer, principal, ..
            } = self.caller.clone();
            let pipe = connect_in_process(broker, stage.clone(), peer, principal);
            return Ok(Box::new(pipe.map_err(io::Error::other)?));
        }
        let socket = TcpStream::connect(address).await?;
        check_descriptor(socket.as_raw_fd()).map_err(io::Error::other)?;
        socket.set_nodelay(true)?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        Ok(match scheme {
            "pulsar" => Box::new(socket),
            _ => Box::new(broker.tls_connector.connect(host, socket).await?),
        })
    }
}

impl Dialer for BrokerDialer {
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Dialed>> {
        Box::pin(async move {
            let account = Arc::clone(&self.account);
            let stream = Metered::new(self.open(address).await?, move |bytes| account.add(bytes));
            Ok(Dialed::Stream(Box::new(stream)))
        })
    }
}
