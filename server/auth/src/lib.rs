//! Authentication providers under Pulsar's class names.
