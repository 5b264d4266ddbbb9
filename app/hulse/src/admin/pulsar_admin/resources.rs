//! Brokers, clusters, tenants, namespaces and permissions.

use super::{Outcome, map_of_lists, names, pretty, silent};
use crate::admin::Result;
use crate::admin::api::{Api, segment};
use crate::admin::report::cell;
use crate::admin::target::namespace_path;
use crate::pulsar_arguments::Words;
use hulse_model::NamespaceName;
use reqwest::Method;
use serde_json::{Map, Value, json};

const CLUSTER_OPTIONS: [(&str, &str); 6] = [
    ("--url", "serviceUrl"),
    ("--url-secure", "serviceUrlTls"),
    ("--broker-url", "brokerServiceUrl"),
    ("--broker-url-secure", "brokerServiceUrlTls"),
    ("--auth-plugin", "authenticationPlugin"),
    ("--auth-parameters", "authenticationParameters"),
];

pub fn brokers(api: &Api, command: &str, mut words: Words) -> Outcome {
    let route = match command {
        "healthcheck" => {
            let version = words.optional::<String>("-tv|--topic-version")?;
            let version = version.as_deref().map(segment).transpose()?;
            let query = version.map(|it| format!("?topicVersion={it}"));
            format!("brokers/health{}", query.unwrap_or_default())
        }
        "version" => "brokers/version".to_owned(),
        "list" => {
            let cluster = words.finish()?.pop().map(|it| segment(&it)).transpose()?;
            let cluster = cluster.map(|it| format!("/{it}")).unwrap_or_default();
            return names(api.get(&format!("brokers{cluster}")));
        }
        _ => return Ok(None),
    };
    words.finish()?;
    Ok(Some(vec![cell(&api.get(&route)?)]))
}

pub fn clusters(api: &Api, command: &str, mut words: Words) -> Outcome {
    let path = |words| path_of("cluster", words);
    match command {
        "list" => names(
            words
                .finish()
                .map_err(Into::into)
                .and_then(|_| api.get("clusters")),
        ),
        "get" => pretty(api.get(&path(words)?)),
        "delete" => silent(api.call(Method::DELETE, &path(words)?)),
        "create" | "update" => {
            let mut body = Map::new();
            for (option, field) in CLUSTER_OPTIONS {
                let value = words.optional::<String>(option)?;
                body.extend(value.map(|it| (field.to_owned(), it.into())));
            }
            silent(api.send(method(command), &path(words)?, &body.into()))
        }
        _ => Ok(None),
    }
}

pub fn tenants(api: &Api, command: &str, mut words: Words) -> Outcome {
    let path = |words| path_of("tenant", words);
    match command {
        "list" => names(
            words
                .finish()
                .map_err(Into::into)
                .and_then(|_| api.get("tenants")),
        ),
        "get" => pretty(api.get(&path(words)?)),
        "delete" => {
            let force = words.flag("-f|--force");
            silent(api.call(Method::DELETE, &format!("{}?force={force}", path(words)?)))
        }
        "create" | "update" => {
            let given = [
                ("adminRoles", words.list("-r|--admin-roles")?),
                ("allowedClusters", words.list("-c|--allowed-clusters")?),
            ];
            let path = path(words)?;
            let mut body = Map::new();
            for (field, names) in given {
                let value = match (names.is_empty(), command, field) {
                    (true, "update", _) => api.get(&path)?[field].take(),
                    (true, _, "allowedClusters") => api.get("clusters")?,
                    _ => json!(names),
                };
                body.insert(field.to_owned(), value);
            }
            silent(api.send(method(command), &path, &body.into()))
        }
        _ => Ok(None),
    }
}

pub fn namespaces(api: &Api, command: &str, mut words: Words) -> Outcome {
    match command {
        "list" => {
            let tenant = segment(&words.name("tenant")?)?;
            names(api.get(&format!("namespaces/{tenant}")))
        }
        "topics" => names(api.get(&(namespace(words)? + "/topics"))),
        "policies" => pretty(api.get(&namespace(words)?)),
        "unload" => silent(api.call(Method::PUT, &(namespace(words)? + "/unload"))),
        "create" => {
            let clusters = words.list("-c|--clusters")?;
            let bundles = words.optional::<u32>("-b|--bundles")?.filter(|it| *it > 0);
            let mut body = Map::new();
            body.extend(bundles.map(|it| ("bundles".into(), json!({"numBundles": it}))));
            if !clusters.is_empty() {
                body.insert("replication_clusters".into(), json!(clusters));
            }
            silent(api.send(Method::PUT, &namespace(words)?, &body.into()))
        }
        "delete" => {
            let force = words.flag("-f|--force");
            silent(api.call(
                Method::DELETE,
                &format!("{}?force={force}", namespace(words)?),
            ))
        }
        "clear-backlog" => {
            let name = words.optional::<String>("-s|--sub")?;
            let name = name.map(|it| segment(&it)).transpose()?;
            // Pulsar asks without it.
            if !words.flag("-force|--force") {
                return Err("--force is needed to clear backlogs".to_owned().into());
            }
            let name = name.map(|it| format!("/{it}")).unwrap_or_default();
            silent(api.call(
                Method::POST,
                &format!("{}/clearBacklog{name}", namespace(words)?),
            ))
        }
        _ => permissions(api, command, words, namespace),
    }
}

/// The commands that namespaces and topics share. `path` takes the name.
pub fn permissions(
    api: &Api,
    command: &str,
    mut words: Words,
    path: fn(Words) -> Result<String>,
) -> Outcome {
    let (method, body) = match command {
        "permissions" => return map_of_lists(api.get(&(path(words)? + "/permissions"))),
        "grant-permission" => match words.list("-a|--actions")? {
            actions if actions.is_empty() => return Err("--actions is missing".to_owned().into()),
            actions => (Method::POST, json!(actions)),
        },
        "revoke-permission" => (Method::DELETE, Value::Null),
        _ => return Ok(None),
    };
    let role = segment(&words.required::<String>("-r|--role")?)?;
    silent(api.send(
        method,
        &format!("{}/permissions/{role}", path(words)?),
        &body,
    ))
}

pub fn namespace(words: Words) -> Result<String> {
    namespace_path(&NamespaceName::parse(&words.name("namespace")?)?)
}

fn path_of(noun: &str, words: Words) -> Result<String> {
    Ok(format!("{noun}s/{}", segment(&words.name(noun)?)?))
}

fn method(command: &str) -> Method {
    match command {
        "create" => Method::PUT,
        _ => Method::POST,
    }
}
