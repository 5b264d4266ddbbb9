//! Pages about namespaces: their making and their end, and lists of their topics.

pub(crate) mod bundles;
mod subscriptions;

use super::Pages;
use super::admin::{Call, is_forced, is_true, json_of, name_of, query_value, refused};
use super::answer::Answer;
use super::policies::notice;
use hulse_model::NamespaceName;
use hulse_resources::acting::acts;
use hulse_resources::{Question, is_default};
use serde_json::Value;

/// Bundles of a namespace that nobody configured (`defaultNumberOfNamespaceBundles`).
const BUNDLES: u32 = 4;

impl Pages {
    /// The answer to a path below a namespace; `None`: it is none of these.
    pub(super) async fn namespace(
        &self,
        method: &str,
        tenant: &str,
        namespace: &str,
        rest: &[&str],
        call: &Call<'_>,
    ) -> Option<Answer> {
        let namespace = match name_of(tenant, namespace) {
            Ok(namespace) => namespace,
            Err(answer) => return Some(answer),
        };
        Some(match (method, rest) {
            ("GET", []) => self.told(Question::Policies { namespace }).await,
            ("PUT", []) => {
                let created = self.create_namespace(namespace, call).await;
                created.unwrap_or_else(|answer| answer)
            }
            ("DELETE", []) if is_forced(call) => {
                Answer::refused(405, "Broker doesn't allow forced deletion of namespaces")
            }
            ("DELETE", []) => self.delete_namespace(namespace).await,
            ("GET", ["topics"]) => {
                let mode = query_value(call.query, "mode").unwrap_or_default();
                let listed = match mode.to_ascii_uppercase().as_str() {
                    "NON_PERSISTENT" => self.passing(&namespace).await,
                    "ALL" => self.all_topics(&namespace, call.query).await,
                    _ => self.stored(&namespace, call.query).await,
                };
                listed.map_or_else(|answer| answer, |names| Answer::json(&names))
            }
            ("PUT", ["unload"]) => self.unload_namespace(&namespace, None).await,
            ("PUT", [bundle, "unload"]) => self.unload_namespace(&namespace, Some(bundle)).await,
            (_, ["permissions", rest @ ..]) => {
                return self.permissions(method, namespace, None, rest, call).await;
            }
            ("POST", ["migration"]) => self.migrate_namespace(namespace, call).await,
            (_, what) => match self.subscriptions_page(method, &namespace, what).await {
                Some(answer) => answer,
                None => return self.policy_page(method, namespace, what, call).await,
            },
        })
    }

    async fn create_namespace(
        &self,
        namespace: NamespaceName,
        call: &Call<'_>,
    ) -> Result<Answer, Answer> {
        let policies = self.fitting_all(&namespace, json_of(call.body)?)?;
        // Expectation: pulsar-admin names all that there are, with what they are anyway.
        let given = policies.as_object().into_iter().flatten();
        let idle = given.filter(|(field, value)| !acts(field) && !is_default(field, value));
        let idle: Vec<&str> = idle.map(|(field, _)| field.as_str()).collect();
        let notice = notice(&namespace, &idle);
        let answer = self
            .done(Question::CreateNamespace {
                namespace,
                policies: Some(policies.clone()),
                default_cluster: self.house.settings.cluster.clone(),
                bundles: BUNDLES,
            })
            .await;
        Ok(answer.with_notice(notice))
    }

    /// Topics that are not stored are there as long as somebody uses them.
    async fn delete_namespace(&self, namespace: NamespaceName) -> Answer {
        match self.passing(&namespace).await {
            Ok(topics) if topics.is_empty() => {
                self.done(Question::DeleteNamespace { namespace }).await
            }
            Ok(_) => Answer::refused(409, "Cannot delete non empty namespace"),
            Err(answer) => answer,
        }
    }

    /// `bundle`: only those that lie in it.
    pub(super) async fn topics_in(
        &self,
        domain: &str,
        tenant: &str,
        namespace: &str,
        query: &str,
    ) -> Result<Answer, Answer> {
        let namespace = name_of(tenant, namespace)?;
        let names = match domain {
            "non-persistent" => self.passing(&namespace).await?,
            _ => self.stored(&namespace, query).await?,
        };
        let bundle = query_value(query, "bundle").filter(|bundle| !bundle.is_empty());
        Ok(Answer::json(&match bundle {
            Some(bundle) => self.in_bundle(&namespace, &bundle, names).await?,
            None => names,
        }))
    }

    /// The non-persistent topics that are in use.
    async fn passing(&self, namespace: &NamespaceName) -> Result<Vec<String>, Answer> {
        let names = self.house.passing(namespace).await;
        names.ok_or_else(|| Answer::refused(503, "the topics' desks do not answer in time"))
    }

    /// The topics that are stored.
    pub(super) async fn stored(
        &self,
        namespace: &NamespaceName,
        query: &str,
    ) -> Result<Vec<String>, Answer> {
        let question = Question::Topics {
            namespace: namespace.clone(),
            with_system_topics: is_true(query, "includeSystemTopic"),
            must_exist: true,
        };
        let names = self.house.clerk.ask(question).await;
        let names = names.map_err(|no| refused(&no))?;
        let names = names.as_array().into_iter().flatten();
        Ok(names.filter_map(Value::as_str).map(str::to_owned).collect())
    }

    async fn all_topics(
        &self,
        namespace: &NamespaceName,
        query: &str,
    ) -> Result<Vec<String>, Answer> {
        let mut names = self.passing(namespace).await?;
        names.extend(self.stored(namespace, query).await?);
        names.sort();
        Ok(names)
    }
}
