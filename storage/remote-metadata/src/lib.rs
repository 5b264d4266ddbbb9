//! Metadata stores on ZooKeeper and etcd.
