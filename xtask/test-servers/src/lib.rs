//! Starts ZooKeeper, etcd, bookies and brokers on loopback for tests.
