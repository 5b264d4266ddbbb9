//! Released verbs that the help does not list. They keep their defaults: a release build, and for
//! some the full counts.

const ALIASES: [(&str, &str); 34] = [
    ("authorization", "test authorization --release"),
    ("beside", "bench pulsar"),
    ("bookie-bench", "bench bookie"),
    ("check-client", "test check-client --release"),
    ("client-bench", "bench client"),
    ("client-test", "test client --release"),
    ("cluster-bench", "bench cluster"),
    ("cluster-test", "test cluster --release"),
    ("compaction-bench", "bench compaction"),
    ("console-bench", "bench console"),
    ("console-test", "test console --release"),
    ("cuts", "test cuts --release --long"),
    ("deploy-test", "test deploy --release"),
    ("etcd-test", "test etcd --release"),
    ("guests", "test guests --release"),
    ("kills", "test kills --release --long"),
    ("lens-bench", "bench lens"),
    ("lens-test", "test lens --release"),
    ("lessons", "test lessons --release"),
    ("mutants", "test mutants --release"),
    ("nats-bench", "bench nats"),
    ("nats-test", "test nats --release"),
    ("offload-bench", "bench offload"),
    ("offload-test", "test offload --release"),
    ("oracle", "test oracle --release --long"),
    ("readme", "test readme --release"),
    ("record", "generate transcripts"),
    ("recovery-test", "test recovery --release --long"),
    ("replication-bench", "bench replication"),
    ("replication-test", "test replication --release"),
    ("security-test", "test security --release --pulsar-admin"),
    ("status", "generate"),
    ("strace", "test strace --release"),
    ("upgrade-test", "test upgrade --release"),
];

/// Replaces an alias at the start of a command line.
pub fn expand(mut words: Vec<String>) -> Vec<String> {
    let verb = words.first().cloned().unwrap_or_default();
    let replacement = match ALIASES.iter().find(|(alias, _)| *alias == verb) {
        Some((_, replacement)) => replacement,
        None if words == ["dist", "--test"] => {
            words.pop();
            "test dist --release"
        }
        None => return words,
    };
    words.splice(..1, replacement.split(' ').map(str::to_owned));
    words
}
