//! The settings that turn on a part of Pulsar which Hulse lacks, and on which applications rely. A broker of
//! Hulse only warns of them, so a takeover would break those applications unnoticed.

use crate::context::Pass;

/// A setting, its harmless value, and what would happen with any other.
#[rustfmt::skip]
const ESSENTIAL: [(&str, &str, &str); 12] = [
    ("functionsWorkerEnabled", "false", "functions and connectors would stop; run Apache's worker as a process of its own"),
    ("enablePackagesManagement", "false", "packages could no longer be uploaded or downloaded"),
    ("messagingProtocols", "", "the clients of these protocols could no longer connect"),
    ("additionalServlets", "", "their routes would no longer be served"),
    ("haProxyProtocolEnabled", "false", "connections that begin with a PROXY header would be refused"),
    ("webServiceHaProxyProtocolEnabled", "false", "HTTP requests that begin with a PROXY header would be refused"),
    ("compactionServiceFactoryClassName", "org.apache.pulsar.compaction.PulsarCompactionServiceFactory", "compaction would keep the last stored message of each key, and delete the others"),
    ("replicatorPrefix", "pulsar.repl", "replication would start again under other names, and the old cursors would count as subscriptions"),
    ("additionalSystemCursorNames", "", "the TTL and subscription expiry would apply to these subscriptions"),
    ("metadataSyncEventTopic", "", "metadata would no longer be synchronized"),
    ("configurationMetadataSyncEventTopic", "", "metadata would no longer be synchronized"),
    ("s3ManagedLedgerOffloadRole", "", "offloaded ledgers would be read and written without that role"),
];

pub(crate) fn refuse_essential(pass: &Pass<'_>) {
    for (key, harmless, consequence) in ESSENTIAL {
        let value = pass.setting(key).unwrap_or_default().trim();
        if !value.is_empty() && !value.eq_ignore_ascii_case(harmless) {
            let text = format!(
                "Hulse lacks {key}={value}: {consequence}. To go on regardless, set {key}={harmless}"
            );
            pass.refuse("the configuration", text);
        }
    }
}
