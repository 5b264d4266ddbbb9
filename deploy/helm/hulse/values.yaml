# The image that `cargo xtask dist` builds, pushed to a registry that the cluster can reach.
image: hulse:0.3.0
imagePullPolicy: ""
imagePullSecrets: []

# Neither can be changed after the installation.
clusterName: hulse
clusterDomain: cluster.local

# An existing, dedicated metadata store, such as zk:zk-1:2181,zk-2:2181. Empty: the chart runs etcd.
metadataStoreUrl: ""
# A secret whose key `config` holds the file of metadataStoreConfigPath, with etcd's user and
# password. The chart does not create the user.
metadataStoreSecret: ""

# Never puts two pods of one kind on the same node. With false, that is only preferred.
requireSeparateNodes: true

# For all pods. Each of these can also be set under etcd, bookie and broker, and then replaces the common one.
nodeSelector: {}
tolerations: []
# The chart's own podAntiAffinity is added to it.
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""
# An existing one.
serviceAccountName: ""
# Replaces the chart's, which runs as user 10000.
podSecurityContext: {}
podLabels: {}
podAnnotations: {}
# Of the stateful sets.
annotations: {}

# Of the jobs that initialize the cluster and enlarge its volumes.
jobResources: {}

# The service for clients. Lookups return the pods' names, so clients outside need advertisedListeners.
service:
  type: ""
  annotations: {}

etcd:
  image: quay.io/coreos/etcd:v3.5.36
  # Cannot be changed after the installation.
  replicas: 3
  # How long old revisions are kept.
  compactionRetention: 1h
  # Beyond this size, etcd refuses writes. Defragmentation needs as much storage again.
  quotaBytes: 2147483648
  storage: 8Gi
  storageClass: ""
  resources: {}

bookie:
  # At least the ensemble size, which survives the loss of one. With one more, a lost copy is restored at once.
  # Decommission the last bookie before lowering this.
  replicas: 4
  # Can be raised if the storage class allows volume expansion, and so can etcd's.
  storage: 100Gi
  storageClass: ""
  resources: {}
  # Keys of bookkeeper.conf.
  settings:
    lostBookieRecoveryDelay: 120
    zkTimeout: 10000
  # Further entries of the container's env and volumeMounts and of the pod's volumes.
  env: []
  volumeMounts: []
  volumes: []

broker:
  replicas: 2
  # Needed only for openIDFallbackDiscoveryMode.
  automountServiceAccountToken: false
  resources: {}
  # Keys of broker.conf.
  settings:
    # The topics of a lost broker move after this time. A longer stall of the store unloads all topics.
    metadataStoreSessionTimeoutMillis: 3000
    managedLedgerDefaultEnsembleSize: 3
    managedLedgerDefaultWriteQuorum: 3
    managedLedgerDefaultAckQuorum: 2
  env: []
  volumeMounts: []
  volumes: []

# See docs/operate/monitoring.md.
monitoring:
  # Pod monitors for brokers and bookies. They need the Prometheus Operator.
  podMonitors: false
  # Its alert rules. They cover every release that this Prometheus scrapes, so set it in one.
  alerts: false
  # A config map with the dashboard, which Grafana's sidecar loads. Set it in one release too.
  dashboard: false
  # Labels by which Prometheus selects monitors and rules, such as release: kube-prometheus-stack.
  labels: {}
  # With authenticateMetricsEndpoint, a secret whose key `token` holds Prometheus's token.
  tokenSecret: ""
