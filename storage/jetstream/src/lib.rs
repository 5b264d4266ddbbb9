//! Topic logs and metadata in NATS JetStream.
