//! The clusters that a client has used, and its moves between them.

use super::{Connector, Driver};
use crate::service_url::ServiceUrl;
use crate::{Credentials, Error, Result};
use hulse_pulsar_wire::client::{ClusterId, ConnectionId, Handle};
use std::sync::atomic::Ordering::SeqCst;

/// The different service URLs in the life of a client.
const CLUSTERS_MAX: usize = 1024;

/// How to reach a cluster.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub url: ServiceUrl,
    pub tls: Option<Connector>,
    pub credentials: Credentials,
}

/// By id.
pub(super) struct Clusters(Vec<Known>);

pub(super) struct Known {
    endpoint: Endpoint,
    /// Failed connections to the service URL. Each moves on to its next host.
    failures: usize,
}

impl Known {
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub fn host(&self) -> &str {
        let hosts = &self.endpoint.url.addresses;
        &hosts[self.failures % hosts.len()]
    }

    pub fn has_tried_all_hosts(&self) -> bool {
        self.failures >= self.endpoint.url.addresses.len()
    }
}

impl Clusters {
    pub fn new(endpoint: Endpoint) -> Clusters {
        Clusters(vec![Known {
            endpoint,
            failures: 0,
        }])
    }

    pub fn get(&self, id: ClusterId) -> &Known {
        &self.0[id as usize]
    }

    pub fn note_failure(&mut self, id: ClusterId) {
        self.0[id as usize].failures += 1;
    }

    /// A URL that is known keeps its settings.
    fn add(&mut self, endpoint: Endpoint) -> Result<ClusterId> {
        let found = self.0.iter().position(|it| it.endpoint.url == endpoint.url);
        let at = found.unwrap_or(self.0.len());
        if at >= CLUSTERS_MAX {
            return Err(Error::invalid(format!(
                "the client has used {CLUSTERS_MAX} service URLs"
            )));
        }
        (self.0).extend(found.is_none().then_some(Known {
            endpoint,
            failures: 0,
        }));
        Ok(at as ClusterId)
    }
}

impl Driver {
    pub(super) fn switch_to(&mut self, endpoint: Endpoint) -> Result<()> {
        let id = self.clusters.add(endpoint.clone())?;
        self.clusters.0[id as usize].endpoint = endpoint;
        if id != self.state.cluster() {
            self.state.pool.switch_to(self.state.now, id);
            self.status.cluster.store(id, SeqCst);
            self.status.cluster_switches.add(1);
            self.disconnected_since = None;
            // The commands that follow must find everything moved.
            self.apply_effects();
        }
        Ok(())
    }

    /// The new cluster gets the credentials of the one that has named it.
    pub(super) fn follow_migration(
        &mut self,
        from: ConnectionId,
        handle: Handle,
        url: Option<String>,
    ) {
        // A gateway or a command is to stay with the broker that its dialer knows.
        if self.settings.dialer.is_some() {
            return;
        }
        let from = self
            .clusters
            .get(self.state.pool.cluster_of_connection(from));
        let from = from.endpoint().clone();
        let url = url.and_then(|it| ServiceUrl::parse(&it).ok());
        let to = url
            .filter(|it| it.is_tls == from.url.is_tls)
            .ok_or_else(|| {
                Error::invalid("the broker has named no valid URL with the same use of TLS")
            });
        match to.and_then(|url| self.clusters.add(Endpoint { url, ..from })) {
            Ok(cluster) => self.state.migrate(handle, cluster),
            Err(error) => tracing::warn!("cannot follow a topic that has migrated: {error}"),
        }
    }
}
