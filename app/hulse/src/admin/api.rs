//! JSON requests to the REST API, and the question before one that deletes data.

use super::target::topic_path;
use super::{AdminError, Result};
use crate::endpoint::BrokerOptions;
use crate::escape::escape;
use crate::exit;
use crate::http_client::{HttpClient, HttpResponse};
use clap::Args;
use hulse_model::TopicName;
use hulse_model::name::{is_dots, url_encode};
use reqwest::Method;
use reqwest::header::WARNING;
use serde_json::Value;
use std::io::{self, IsTerminal, Write};

pub struct Api {
    client: HttpClient,
    is_json: bool,
}

/// The option of the commands that cannot be undone.
#[derive(Args)]
pub struct Consent {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Api {
    pub fn new(broker: &BrokerOptions, is_json: bool) -> Result<Api> {
        let client = HttpClient::of(broker)?;
        Ok(Api { client, is_json })
    }

    /// Whether the result is for a script.
    pub fn is_json(&self) -> bool {
        self.is_json
    }

    /// A path is below `/admin/v2/` unless it starts with a slash. An empty response is null.
    pub fn get(&self, path: &str) -> Result<Value> {
        parse(self.client.send(Method::GET, &absolute(path), None)?)
    }

    /// The same for many paths, some at a time.
    pub fn get_all(&self, paths: impl Iterator<Item = String>) -> Result<Vec<Result<Value>>> {
        let paths: Vec<String> = paths.map(|path| absolute(&path)).collect();
        let responses = self.client.get_all(&paths)?;
        Ok(responses.into_iter().map(parse).collect())
    }

    /// The array that a route below `/hulse/` returns for a topic.
    pub fn query_topic(
        &self,
        route: &str,
        topic: &TopicName,
        query: &[(&str, &Option<String>)],
    ) -> Result<Vec<Value>> {
        let given = query
            .iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", url_encode(value.as_ref()?))));
        let query = Vec::from_iter(given).join("&");
        let found = self.get_extension(route, &format!("{}?{query}", topic_path(topic)?))?;
        serde_json::from_value(found)
            .map_err(|_| AdminError::new(exit::FAILED, "the broker did not return a list"))
    }

    /// Gets a route that Apache Pulsar lacks.
    pub fn get_extension(&self, route: &str, rest: &str) -> Result<Value> {
        let path = format!("/hulse/{route}/{rest}");
        let response = self
            .client
            .send(Method::GET, path.trim_end_matches('/'), None)?;
        log_warning(&response);
        if response.0 == 404 && !response.2.starts_with(b"{") {
            let text = format!("the broker returned HTTP 404; `{route}` needs Hulse");
            return Err(AdminError::new(exit::FAILED, text));
        }
        parse(response)
    }

    /// A JSON array of names, sorted.
    pub fn names(&self, path: &str) -> Result<Vec<String>> {
        let mut names: Vec<String> = serde_json::from_value(self.get(path)?)
            .map_err(|_| AdminError::new(exit::FAILED, "the broker did not return a list"))?;
        names.sort();
        Ok(names)
    }

    /// Sends a change. A null body is left out.
    pub fn send(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        self.send_text(method, path, (!body.is_null()).then(|| body.to_string()))
    }

    /// The same with a body that is sent as it is.
    pub fn send_text(&self, method: Method, path: &str, body: Option<String>) -> Result<Value> {
        let response = self.client.send(method, &absolute(path), body)?;
        log_warning(&response);
        parse(response)
    }

    /// Sends a change without a body.
    pub fn call(&self, method: Method, path: &str) -> Result<Value> {
        self.send(method, path, &Value::Null)
    }

    /// The name of the broker's cluster.
    pub fn own_cluster(&self) -> Result<String> {
        let mut clusters = self.names("clusters")?;
        if clusters.len() == 1 {
            return Ok(clusters.remove(0));
        }
        let settings = self.get("brokers/configuration/runtime")?;
        let name = settings["clusterName"].as_str().map(str::to_owned);
        name.ok_or_else(|| AdminError::new(exit::FAILED, "the broker does not name its cluster"))
    }

    /// Asks on a terminal, unless `--yes` was given. `action` is an imperative without a full stop.
    pub fn confirm(&self, consent: &Consent, action: &str) -> Result<()> {
        if consent.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            let text = format!("without a terminal to ask on, --yes is needed to {action}");
            return Err(AdminError::usage(text));
        }
        let question = format!("On {}, {action}? [y/N] ", self.client.url());
        let mut answer = String::new();
        let asked = io::stderr().write_all(escape(&question).as_bytes());
        let answered = asked.and_then(|()| io::stdin().read_line(&mut answer));
        match answered.is_ok() && ["y", "yes"].contains(&&*answer.trim().to_lowercase()) {
            true => Ok(()),
            false => Err(AdminError::new(exit::FAILED, "nothing was changed")),
        }
    }
}

/// A name as one segment of a path. An empty name or dots would address its parent.
pub fn segment(name: &str) -> Result<String> {
    match name.is_empty() || is_dots(name) {
        true => Err(AdminError::usage(format!("invalid name '{name}'"))),
        false => Ok(url_encode(name).replace('+', "%20")),
    }
}

fn absolute(path: &str) -> String {
    match path.starts_with('/') {
        true => path.to_owned(),
        false => format!("/admin/v2/{path}"),
    }
}

fn log_warning((_, headers, _): &HttpResponse) {
    if let Some(warning) = headers.get(WARNING).and_then(|it| it.to_str().ok()) {
        let text = warning.trim_start_matches("199 hulse ");
        tracing::warn!("{}", text.trim_matches('"'));
    }
}

/// A few routes answer with plain text.
fn parse((status, _, body): HttpResponse) -> Result<Value> {
    match status {
        200..300 if body.is_empty() => Ok(Value::Null),
        200..300 => {
            Ok(serde_json::from_slice(&body)
                .unwrap_or_else(|_| String::from_utf8_lossy(&body).into()))
        }
        _ => Err(AdminError::from_response(status, &body)),
    }
}
