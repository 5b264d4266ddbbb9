use crate::peer::Peer;
use hulse_events::ChunkHabits;
use hulse_events::replication::LINK_VERSION_SUFFIX;

/// The names are from the history of each client's source.
#[test]
fn each_version_gets_the_accommodations_that_it_needs() {
    for (announced, asks_for_entry_metadata, expected) in [
        ("Pulsar Go 0.1", false, "coordinator early url"),
        ("Pulsar Go version unknown", false, "coordinator early url"),
        ("Pulsar Go v0.12.0", true, "coordinator early url"),
        ("Pulsar Go v0.13.0", true, "coordinator early url permits"),
        ("Pulsar-Go-version-unknown", true, "coordinator early url"),
        (
            "Pulsar-Go-v0.19.0-forked",
            true,
            "coordinator early url permits",
        ),
        ("Pulsar-Go-v0.20.0", true, "coordinator url permits"),
        ("Pulsar-Go-v0.21.0", true, "coordinator url permits"),
        ("Pulsar-Go-v0.22.0", true, "coordinator url"),
        ("3.1.2", false, "seek"),
        ("Pulsar-CPP-v4.0.1", true, "seek"),
        ("Pulsar-CPP-v4.1.0", true, ""),
        ("2.10.4", true, "end"),
        ("Pulsar-Java-v4.0.8", true, "end"),
        ("2.0.1-incubating", false, "producer end"),
        ("pulsar-rs-v6.9.1", false, "producer end"),
        ("Hulse-client-v0.1.0", true, "end"),
        ("DotPulsar 3.6.0", false, ""),
    ] {
        let mut peer = Peer::new(String::new());
        peer.set_versions(announced, 21, asks_for_entry_metadata);
        let all = [
            ("coordinator", !peer.follows_coordinators()),
            ("early", peer.drops_early_commands()),
            ("url", !peer.supports_assigned_consumer_url()),
            ("seek", !peer.may_resubscribe_during_seek()),
            ("producer", !peer.supports_close_producer()),
            ("end", peer.supports_end_of_topic()),
            ("permits", peer.returns_permits_for_acked()),
        ];
        let found = Vec::from_iter(
            all.iter()
                .filter(|(_, is_on)| *is_on)
                .map(|(name, _)| *name),
        );
        assert_eq!(found.join(" "), expected, "{announced}");
    }
}

#[test]
fn each_library_has_its_chunk_habits() {
    let link = format!("Hulse-client-v0.2.0{LINK_VERSION_SUFFIX}");
    for (announced, asks_for_entry_metadata, expected) in [
        ("Pulsar-Java-v4.0.8", true, "at-once drops"),
        ("2.10.4", true, "at-once drops"),
        ("2.7.5", false, "drops"),
        ("2.10.4", false, ""),
        ("Pulsar-CPP-v4.1.0", true, ""),
        ("Pulsar-Go-v0.19.0", true, ""),
        ("2.0.1-incubating", false, "each"),
        ("Hulse-client-v0.1.0", true, "rising"),
        (link.as_str(), true, "each"),
    ] {
        let mut peer = Peer::new(String::new());
        peer.set_versions(announced, 21, asks_for_entry_metadata);
        let expected = ChunkHabits {
            acks_each_chunk: expected.contains("each"),
            acks_all_chunks_at_once: expected.contains("at-once"),
            drops_acked_ids: expected.contains("drops"),
            needs_rising_ids: expected.contains("rising"),
        };
        assert_eq!(peer.chunk_habits(), expected, "{announced}");
    }
}
