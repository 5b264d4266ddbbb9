//! The keys of broker entry metadata.

use super::setters::{Setter, boolean, set, text};
use hulse_broker::EntryMetadata;

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("brokerEntryMetadataInterceptors", |s, v| set(&mut s.entry_metadata, text(v).map(interceptors))),
    ("exposingBrokerEntryMetadataToClientEnabled", |s, v| set(&mut s.exposes_entry_metadata, boolean(v))),
];

const TIMESTAMP: &str =
    "org.apache.pulsar.common.intercept.AppendBrokerTimestampMetadataInterceptor";
const INDEX: &str = "org.apache.pulsar.common.intercept.AppendIndexMetadataInterceptor";

fn classes(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

fn interceptors(list: &str) -> EntryMetadata {
    EntryMetadata {
        has_timestamp: classes(list).any(|it| it == TIMESTAMP),
        has_index: classes(list).any(|it| it == INDEX),
    }
}

/// A warning for each other class. Files with one have always been accepted.
pub fn warnings(config: &super::layers::RawConfig) -> impl Iterator<Item = String> {
    let list = config
        .get("brokerEntryMetadataInterceptors")
        .map_or("", |it| &it.text);
    let others = classes(list).filter(|it| ![TIMESTAMP, INDEX].contains(it));
    others.map(|it| {
        format!(
            "brokerEntryMetadataInterceptors: {it:?} is not run; only {TIMESTAMP} and {INDEX} are"
        )
    })
}
