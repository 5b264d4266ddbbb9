//! Tests a Pulsar client against unusual but legal broker behaviour.
