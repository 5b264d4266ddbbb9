//! Sends a request to the broker that can execute it, and repeats it while its bundle moves.
//!
//! A broker never forwards a request that it received this way. It names the broker to ask instead,
//! so requests cannot loop.

use super::BrokerFacade;
use super::broker_client::{Lane, SendError};
use super::topic_requests::{TopicCall, TopicReply, not_ready};
use crate::http::error::{ApiError, ApiResult};
use crate::overview::history::{Scope, Series};
use crate::overview::{self, Overview, Problem, Selection};
use crate::warnings::{self, ListedWarning};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesOrdered;
use hulse_broker::handle::{
    Assign, BrokerAddress, ClusterError, ClusterHandle, Route, Target, Urls,
};
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::{Backoff, Bundle, NamespaceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// The route that receives forwarded requests.
pub const FORWARDED_PATH: &str = "/hulse/forwarded";

/// The time limit of a request with all its attempts. It outlasts the default metadata session of
/// a failed owner, and ends before the admin clients' 60 seconds.
const TIMEOUT: Duration = Duration::from_secs(45);

/// How long an overview, a history or a list of warnings waits for each broker.
const OVERVIEW_TIMEOUT: Duration = Duration::from_secs(5);

const BACKOFF: Backoff = Backoff::from_millis(10, 500);

/// Redirects per attempt: to the leader, to its choice, and to a broker that was faster.
const REDIRECTS_MAX: u32 = 3;

/// How many topics or brokers one request works on at a time.
pub(super) const CONCURRENCY: usize = 16;

/// A request from another broker.
#[derive(Debug, Serialize, Deserialize)]
pub enum Forwarded {
    /// `authoritative` tells the broker to acquire the topic's bundle if it has no owner.
    Topic {
        call: TopicCall,
        authoritative: bool,
    },
    /// A namespace's non-persistent topics that are in use on the broker.
    NonPersistentTopics(String),
    /// Acquires a bundle, by name, if it has no owner.
    Acquire(String),
    /// The broker's part of an overview.
    Overview(Selection),
    /// The broker's part of a history.
    History(Scope),
    /// The warnings that the broker has seen.
    Warnings(warnings::Scope),
}

/// The response to a forwarded request.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    Topic(TopicReply),
    Topics(Vec<String>),
    Overview(Box<Overview>),
    History(Series),
    Warnings(Vec<ListedWarning>),
    Done,
    /// The request was not executed; it is for the broker at this URL.
    Redirect {
        url: String,
        #[serde(default)]
        url_tls: Option<String>,
        authoritative: bool,
    },
    /// The request was not executed and may be repeated.
    NotStarted(String),
    Failed(BrokerError),
}

/// The warnings of a cluster.
pub(crate) struct FoundWarnings {
    pub warnings: Vec<ListedWarning>,
    /// The ids of the brokers that have not answered.
    pub silent_brokers: Vec<String>,
}

impl BrokerFacade {
    /// Executes a request on the topic's owner.
    pub(super) async fn call_owner(&self, call: TopicCall) -> Result<TopicReply, BrokerError> {
        if self.cluster().is_none() && call.lease.is_none() {
            return self.call_locally(&call).await;
        }
        // Boxed, so that the futures of a standalone broker's handlers stay small.
        let answer = Box::pin(retry(call.is_idempotent(), || self.follow_redirects(&call)));
        match answer.await? {
            Answer::Topic(reply) => Ok(reply),
            other => Err(unexpected(&other)),
        }
    }

    async fn follow_redirects(&self, call: &TopicCall) -> Answer {
        let mut answer = self.answer_topic(call, false).await;
        for _ in 0..REDIRECTS_MAX {
            let Answer::Redirect {
                url,
                url_tls,
                authoritative,
            } = answer
            else {
                break;
            };
            let call = call.clone();
            answer = self
                .send(
                    (url, url_tls),
                    Forwarded::Topic {
                        call,
                        authoritative,
                    },
                )
                .await;
        }
        answer
    }

    /// The non-persistent topics of a namespace that are in use on any of its owners.
    pub(super) async fn non_persistent_in_cluster(
        &self,
        cluster: &ClusterHandle,
        namespace: &NamespaceName,
    ) -> ApiResult<Vec<String>> {
        let attempt = || async {
            let snapshot = match cluster.snapshot().await {
                Ok(snapshot) => snapshot,
                Err(error) => return refusal(error),
            };
            let owned = snapshot
                .owners
                .iter()
                .filter(|(bundle, _)| bundle.namespace == *namespace);
            let ids: BTreeSet<&String> = owned.map(|(_, id)| id).collect();
            let mut owners = snapshot.brokers.clone();
            owners.retain(|broker| ids.contains(&broker.id));
            let request = || Forwarded::NonPersistentTopics(namespace.to_string());
            let mut names = Vec::new();
            for answer in self
                .each(&owners, |owner| self.send_to(owner, request()))
                .await
            {
                match answer {
                    Answer::Topics(found) => names.extend(found),
                    failure => return failure,
                }
            }
            Answer::Topics(names)
        };
        match retry(true, attempt).await? {
            Answer::Topics(names) => Ok(names),
            other => Err(unexpected(&other).into()),
        }
    }

    /// Merges the overviews of all brokers. One that does not answer is a problem in it.
    pub async fn overview(&self, selection: &Selection) -> ApiResult<Overview> {
        let Some(cluster) = self.cluster() else {
            return overview::sample(self, selection).await;
        };
        let brokers = cluster.snapshot().await?.brokers;
        let request = || Forwarded::Overview(selection.clone());
        let ask = |broker| timeout(OVERVIEW_TIMEOUT, self.send_to(broker, request()));
        let answers = join_all(brokers.iter().map(|it| ask(it.as_ref()))).await;
        let mut all = Overview::default();
        if let Err(error) = self.check_joined() {
            let text = format!("{}: {error}", self.id());
            all.problems
                .push(Problem::new("brokerMissing", false, text));
        }
        for (broker, answer) in brokers.iter().zip(answers) {
            let cause = match answer {
                Ok(Answer::Overview(part)) => {
                    all.merge(*part);
                    continue;
                }
                Ok(Answer::NotStarted(cause)) => cause,
                Ok(Answer::Failed(error)) => error.message,
                Ok(other) => unexpected(&other).message,
                Err(_) => format!("it has not answered within {OVERVIEW_TIMEOUT:?}"),
            };
            let text = format!("the topics of broker {} are missing: {cause}", broker.id);
            all.problems
                .push(Problem::new("brokerMissing", false, text));
        }
        Ok(all)
    }

    /// Adds up the histories of all brokers, and counts those that do not answer.
    pub async fn history_of_all(&self, scope: &Scope) -> ApiResult<(Series, usize)> {
        let Some(cluster) = self.cluster() else {
            return Ok((self.history().read(scope), 0));
        };
        let brokers = cluster.snapshot().await?.brokers;
        let request = || Forwarded::History(scope.clone());
        let ask = |broker| timeout(OVERVIEW_TIMEOUT, self.send_to(broker, request()));
        let answers = join_all(brokers.iter().map(|it| ask(it.as_ref()))).await;
        let parts = Vec::from_iter(answers.into_iter().filter_map(|it| match it {
            Ok(Answer::History(part)) => Some(part),
            _ => None,
        }));
        let missing = brokers.len() - parts.len();
        Ok((Series::sum(parts), missing))
    }

    /// Merges the warnings of all brokers, because each keeps those of topics that it has given up.
    pub(crate) async fn warnings_of_all(
        &self,
        scope: &warnings::Scope,
    ) -> ApiResult<FoundWarnings> {
        let mut all = warnings::local(self, scope);
        let mut silent_brokers = Vec::new();
        if let Some(cluster) = self.cluster() {
            let mut others = cluster.snapshot().await?.brokers;
            others.retain(|broker| broker.id != self.id());
            let request = || Forwarded::Warnings(scope.clone());
            let ask = |broker| timeout(OVERVIEW_TIMEOUT, self.send_to(broker, request()));
            let answers = join_all(others.iter().map(|it| ask(it.as_ref()))).await;
            for (broker, answer) in others.iter().zip(answers) {
                match answer {
                    Ok(Answer::Warnings(part)) => all.extend(part),
                    _ => silent_brokers.push(broker.id.clone()),
                }
            }
        }
        Ok(FoundWarnings {
            warnings: warnings::merge(all),
            silent_brokers,
        })
    }

    /// Makes a broker the owner of a bundle that has none.
    pub(super) async fn assign(&self, bundle: &Bundle, broker: &BrokerAddress) -> ApiResult<()> {
        retry(true, || {
            self.send_to(broker, Forwarded::Acquire(bundle.to_string()))
        })
        .await?;
        Ok(())
    }

    /// Executes a forwarded request on this broker.
    pub async fn answer(&self, request: Forwarded) -> Answer {
        match request {
            Forwarded::Topic {
                call,
                authoritative,
            } => self.answer_topic(&call, authoritative).await,
            Forwarded::NonPersistentTopics(name) => {
                let Ok(namespace) = NamespaceName::parse(&name) else {
                    return refusal(ClusterError::NotFound(name));
                };
                let names = self.local_non_persistent_topics(&namespace).await;
                names.map_or_else(
                    |error| Answer::NotStarted(error.to_string()),
                    Answer::Topics,
                )
            }
            Forwarded::Overview(selection) => {
                let part = Box::pin(overview::sample(self, &selection)).await;
                part.map_or_else(
                    |error| Answer::NotStarted(error.to_string()),
                    |part| Answer::Overview(Box::new(part)),
                )
            }
            Forwarded::History(scope) => Answer::History(self.history().read(&scope)),
            Forwarded::Warnings(scope) => Answer::Warnings(warnings::local(self, &scope)),
            Forwarded::Acquire(name) => match self.cluster().zip(Bundle::parse(&name)) {
                Some((cluster, bundle)) => {
                    let acquired = cluster.lookup(Target::Bundle(bundle), Assign::Authoritative);
                    acquired.await.map_or_else(refusal, |_| Answer::Done)
                }
                None => refusal(ClusterError::Precondition(format!("cannot acquire {name}"))),
            },
        }
    }

    async fn answer_topic(&self, call: &TopicCall, authoritative: bool) -> Answer {
        let route = self.route(Target::Topic(call.topic.clone()), authoritative);
        match route.await {
            Ok(Route::Local) => {
                (self.call_locally(call).await).map_or_else(Answer::Failed, Answer::Topic)
            }
            Ok(Route::Owner(broker)) => redirect(&broker, false),
            Ok(Route::Redirect {
                broker,
                authoritative,
            }) => redirect(&broker, authoritative),
            Ok(Route::PeerCluster(peer)) => {
                let text = format!("{} is served by the peer cluster {}", call.topic, peer.id);
                refusal(ClusterError::Precondition(text))
            }
            Ok(Route::Unowned) => Answer::NotStarted(format!("{} has no owner", call.topic)),
            Err(error) => refusal(error),
        }
    }

    async fn send_to(&self, broker: &BrokerAddress, request: Forwarded) -> Answer {
        if broker.id == self.id() {
            return self.answer(request).await;
        }
        match redirect(broker, false) {
            Answer::Redirect { url, url_tls, .. } => self.send((url, url_tls), request).await,
            failure => failure,
        }
    }

    async fn send(&self, (url, tls): (String, Option<String>), request: Forwarded) -> Answer {
        let failed = |reason| Answer::Failed(BrokerError::new(ErrorCode::UnknownError, reason));
        let urls = Urls {
            plain: Some(url.clone()),
            tls,
        };
        let Some(url) = urls.select(self.settings().tls.client_enabled) else {
            return failed(format!(
                "the broker at {url} has no TLS port, but brokerClientTlsEnabled is set"
            ));
        };
        let json = match serde_json::to_vec(&request) {
            Ok(json) => json,
            Err(error) => return failed(format!("cannot encode the request: {error}")),
        };
        let lane = match &request {
            Forwarded::Topic { call, .. } => call.lane(),
            _ => Lane::Admin,
        };
        match self.0.brokers.post(url, FORWARDED_PATH, json, lane).await {
            Ok(body) => serde_json::from_slice(&body)
                .unwrap_or_else(|error| failed(format!("invalid response from {url}: {error}"))),
            Err(SendError::NotSent(reason)) => Answer::NotStarted(reason),
            Err(SendError::NoResponse(reason)) => Answer::Failed(not_ready(reason)),
            Err(SendError::Failed(reason)) => failed(reason),
        }
    }

    /// Runs `run` for every item concurrently, and returns the results in order.
    pub async fn each<'a, I, F: Future>(
        &self,
        items: &'a [I],
        run: impl Fn(&'a I) -> F,
    ) -> Vec<F::Output> {
        self.each_while(items, run, |_| true).await
    }

    /// Like `each`, but starts no further item after an error.
    pub async fn try_each<'a, I, T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        items: &'a [I],
        run: impl Fn(&'a I) -> F,
    ) -> ApiResult<Vec<T>> {
        let results = self.each_while(items, run, Result::is_ok).await;
        results.into_iter().collect()
    }

    async fn each_while<'a, I, F: Future>(
        &self,
        items: &'a [I],
        run: impl Fn(&'a I) -> F,
        may_continue: impl Fn(&F::Output) -> bool,
    ) -> Vec<F::Output> {
        let (mut waiting, mut running) = (items.iter(), FuturesOrdered::new());
        let mut results = Vec::new();
        loop {
            let free = CONCURRENCY - running.len();
            running.extend(waiting.by_ref().take(free).map(&run));
            let Some(result) = running.next().await else {
                return results;
            };
            if !may_continue(&result) {
                waiting = [].iter();
            }
            results.push(result);
        }
    }
}

/// Repeats an attempt until it has a final answer or the time is up.
async fn retry<F: Future<Output = Answer>>(
    is_idempotent: bool,
    attempt: impl Fn() -> F,
) -> Result<Answer, BrokerError> {
    let (deadline, mut failures) = (Instant::now() + TIMEOUT, 0);
    loop {
        let timed_out = |_| not_ready("the topic's broker did not respond in time; try again");
        let error = match timeout_at(deadline, attempt()).await.map_err(timed_out)? {
            Answer::NotStarted(reason) => not_ready(reason),
            Answer::Redirect { .. } => not_ready("the brokers disagree on the owner; try again"),
            Answer::Failed(error) if is_idempotent && error.code == ErrorCode::ServiceNotReady => {
                error
            }
            Answer::Failed(error) => return Err(error),
            answer => return Ok(answer),
        };
        let next = Instant::now() + BACKOFF.fail(&mut failures);
        if next >= deadline {
            return Err(error);
        }
        sleep_until(next).await;
    }
}

fn redirect(broker: &BrokerAddress, authoritative: bool) -> Answer {
    match Urls::web_of(broker).select(false) {
        Some(url) => Answer::Redirect {
            url: url.to_owned(),
            url_tls: broker.web_url_tls.clone(),
            authoritative,
        },
        None => refusal(ClusterError::Precondition(format!(
            "broker {} has no HTTP URL",
            broker.id
        ))),
    }
}

fn refusal(error: ClusterError) -> Answer {
    let (code, reason) = match error {
        ClusterError::NotFound(_) => (ErrorCode::TopicNotFound, "Namespace not found".to_owned()),
        ClusterError::Precondition(reason) => (ErrorCode::NotAllowedError, reason),
        ClusterError::Unavailable(reason) | ClusterError::TooManyRequests(reason) => {
            return Answer::NotStarted(reason);
        }
    };
    Answer::Failed(BrokerError::new(code, reason))
}

fn unexpected(answer: &Answer) -> BrokerError {
    BrokerError::new(
        ErrorCode::UnknownError,
        format!("unexpected answer from a broker: {answer:?}"),
    )
}
