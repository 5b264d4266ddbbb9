apiVersion: v2
name: hulse
description: A Pulsar-compatible cluster of etcd, Hulse bookies and Hulse brokers
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.23.0-0"
