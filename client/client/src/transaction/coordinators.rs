//! Finds the broker of each coordinator, and again after a request that it did not serve.

use super::TransactionId;
use super::requests::{Request, check};
use crate::client::parse_topic;
use crate::lookup::Listener;
use crate::requests::unexpected;
use crate::util::{lock, random};
use crate::{Client, Error, ErrorKind, Result};
use hulse_model::RequestId;
use hulse_pulsar_wire::client::{ClusterId, Route};
use hulse_pulsar_wire::proto::CommandLookupTopic;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The owner of each partition runs the coordinator with that number.
const TOPIC: &str = "persistent://pulsar/system/transaction_coordinator_assign";

pub(crate) struct Coordinators {
    listener: Listener,
    prefers_service_url: bool,
    counts: Mutex<BTreeMap<ClusterId, u64>>,
    /// `None` is the service URL.
    routes: Mutex<BTreeMap<(ClusterId, u64), Option<Route>>>,
}

impl Coordinators {
    pub fn new(
        is_tls: bool,
        prefers_service_url: bool,
        listener_name: Option<String>,
    ) -> Coordinators {
        Coordinators {
            listener: Listener {
                is_tls,
                name: listener_name,
            },
            prefers_service_url,
            counts: Mutex::default(),
            routes: Mutex::default(),
        }
    }
}

/// Forgets a coordinator's route unless it has served a request, which a timeout just drops.
struct Attempt<'a> {
    coordinators: &'a Coordinators,
    coordinator: (ClusterId, u64),
    is_served: bool,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_served {
            lock(&self.coordinators.routes).remove(&self.coordinator);
        }
    }
}

impl Client {
    pub(super) async fn open_transaction(
        &self,
        timeout_ms: u64,
    ) -> Result<(ClusterId, TransactionId)> {
        self.retry(|| async {
            let cluster = self.driver().cluster();
            let any = TransactionId::new(random() % self.count_coordinators(cluster, 0).await?, 0);
            match self
                .ask_once(cluster, any, Request::Open { timeout_ms })
                .await
            {
                Ok(Cmd::NewTxnResponse(it)) => Ok((
                    cluster,
                    TransactionId::new(it.txnid_most_bits(), it.txnid_least_bits()),
                )),
                Ok(other) => Err(unexpected(&other)),
                Err(error) if cluster == self.driver().cluster() => Err(error),
                Err(error) => Err(Error::new(ErrorKind::Unavailable, error)),
            }
        })
        .await
    }

    pub(super) async fn ask_once(
        &self,
        cluster: ClusterId,
        id: TransactionId,
        request: Request,
    ) -> Result<Cmd> {
        let (coordinators, coordinator) = (self.coordinators(), (cluster, id.coordinator()));
        let known = lock(&coordinators.routes).get(&coordinator).cloned();
        let route = match known {
            Some(route) => route,
            None => {
                let route = Box::pin(self.connect_coordinator(cluster, id)).await?;
                lock(&coordinators.routes).insert(coordinator, route.clone());
                route
            }
        };
        let mut attempt = Attempt {
            coordinators,
            coordinator,
            is_served: false,
        };
        let response = self.call_broker(cluster, route, move |it| request.command(id, it));
        let response = response.await.and_then(check);
        attempt.is_served = !response.as_ref().is_err_and(Error::is_retryable);
        drop(attempt);
        response
    }

    /// The number of coordinators. It fails unless `needed` is one of them.
    async fn count_coordinators(&self, cluster: ClusterId, needed: u64) -> Result<u64> {
        let known = &self.coordinators().counts;
        let mut count = lock(known).get(&cluster).copied().unwrap_or(0);
        if count <= needed {
            match self.partition_count(&parse_topic(TOPIC)?).await {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                partitions => count = partitions?.into(),
            }
            if cluster == self.driver().cluster() {
                lock(known).insert(cluster, count);
            }
        }
        match count {
            0 => {
                let text = "transactions need a broker with transactionCoordinatorEnabled=true";
                Err(Error::new(ErrorKind::NotAllowed, text))
            }
            count if count <= needed => {
                let text = format!("there is no transaction coordinator {needed}");
                Err(Error::new(ErrorKind::NotFound, text))
            }
            count => Ok(count),
        }
    }

    async fn connect_coordinator(
        &self,
        cluster: ClusterId,
        id: TransactionId,
    ) -> Result<Option<Route>> {
        self.count_coordinators(cluster, id.coordinator()).await?;
        let route = self.look_up_coordinator(cluster, id.coordinator()).await?;
        let connect = move |it| Request::Connect.command(id, it);
        if self.coordinators().prefers_service_url && route.proxy_target().is_none() {
            match self
                .call_broker(cluster, None, connect)
                .await
                .and_then(check)
            {
                Err(error) if error.is_retryable() => {}
                response => return response.map(|_| None),
            }
        }
        check(
            self.call_broker(cluster, Some(route.clone()), connect)
                .await?,
        )?;
        Ok(Some(route))
    }

    async fn look_up_coordinator(&self, cluster: ClusterId, coordinator: u64) -> Result<Route> {
        let send = |route, request| {
            let build = move |request_id| {
                Cmd::LookupTopic(CommandLookupTopic {
                    request_id,
                    ..request
                })
            };
            self.call_broker(cluster, route, build)
        };
        let topic = format!("{TOPIC}-partition-{coordinator}");
        self.coordinators().listener.find_owner(&topic, send).await
    }

    fn call_broker(
        &self,
        cluster: ClusterId,
        route: Option<Route>,
        build: impl FnOnce(Option<RequestId>) -> Cmd + Send + 'static,
    ) -> impl Future<Output = Result<Cmd>> {
        self.driver().ask(move |state, reply| {
            // Its id may be that of another transaction here.
            if state.cluster() != cluster {
                let text = "the transaction is in a cluster that the client has left";
                return reply.send(Err(Error::new(ErrorKind::NotFound, text)));
            }
            state.call_broker(route, build, move |_, response| reply.send(response));
        })
    }
}
