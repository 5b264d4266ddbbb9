# A cluster on one machine: three members of etcd, three bookies and two brokers. Any one of them can fail. See
# docs/operate/bookie.md.
# Clients on the host use pulsar://127.0.0.1:6650, and other containers pulsar://broker-1:6640.
name: hulse

x-hulse: &hulse
  image: ${HULSE_IMAGE:-hulse:0.3.0}
  restart: unless-stopped
  # Docker's default. Podman 4.3 would kill at once.
  stop_grace_period: 10s
  depends_on:
    initialize:
      condition: service_completed_successfully

x-bookie: &bookie
  <<: *hulse
  command: [hulse, bookie, --data-dir, /pulsar/data]
  healthcheck:
    test: [CMD, curl, -fsS, "http://127.0.0.1:8000/api/v1/bookie/is_ready"]
    interval: 5s
    start_period: 60s

x-bookie-settings: &bookie-settings
  PULSAR_PREFIX_metadataServiceUri: etcd:http://etcd-1:2379,http://etcd-2:2379,http://etcd-3:2379
  PULSAR_PREFIX_zkTimeout: "10000"
  PULSAR_PREFIX_bookiePort: "3181"
  PULSAR_PREFIX_httpServerEnabled: "true"
  PULSAR_PREFIX_httpServerPort: "8000"
  PULSAR_PREFIX_lostBookieRecoveryDelay: "120"

x-broker: &broker
  <<: *hulse
  command: [hulse, broker]
  stop_grace_period: 70s
  depends_on:
    bookie-1: {condition: service_healthy}
    bookie-2: {condition: service_healthy}
    bookie-3: {condition: service_healthy}
  healthcheck:
    test: [CMD, curl, -fsS, "http://127.0.0.1:8080/admin/v2/brokers/health"]
    interval: 5s
    start_period: 60s

x-broker-settings: &broker-settings
  PULSAR_PREFIX_clusterName: hulse
  PULSAR_PREFIX_metadataStoreUrl: etcd:http://etcd-1:2379,http://etcd-2:2379,http://etcd-3:2379
  PULSAR_PREFIX_metadataStoreSessionTimeoutMillis: "3000"
  PULSAR_PREFIX_managedLedgerDefaultEnsembleSize: "3"
  PULSAR_PREFIX_managedLedgerDefaultWriteQuorum: "3"
  PULSAR_PREFIX_managedLedgerDefaultAckQuorum: "2"
  PULSAR_PREFIX_brokerServicePort: "6640"
  PULSAR_PREFIX_webServicePort: "8080"

x-etcd: &etcd
  image: quay.io/coreos/etcd:v3.5.36
  restart: unless-stopped
  stop_grace_period: 10s
  environment:
    ETCD_DATA_DIR: /var/lib/etcd/data
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_ELECTION_TIMEOUT: "500"
    ETCD_HEARTBEAT_INTERVAL: "50"
    # Without compaction, etcd grows to its quota and then refuses writes. See docs/operate/etcd.md.
    ETCD_AUTO_COMPACTION_RETENTION: 1h
    ETCD_QUOTA_BACKEND_BYTES: "2147483648"

x-join: &join
  <<: *hulse
  restart: on-failure

services:
  etcd-1:
    <<: *etcd
    command:
      - etcd
      - --name=default
      - --advertise-client-urls=http://etcd-1:2379
      - --initial-advertise-peer-urls=http://etcd-1:2380
      - --initial-cluster=default=http://etcd-1:2380
    volumes: ["etcd-1:/var/lib/etcd"]

  join-etcd-2:
    <<: *join
    command: [sh, /join-etcd.sh, etcd-2]
    depends_on:
      etcd-1: {condition: service_started}
    volumes: ["./join-etcd.sh:/join-etcd.sh:ro", "etcd-2:/var/lib/etcd:ro"]

  etcd-2:
    <<: *etcd
    command:
      - etcd
      - --name=etcd-2
      - --advertise-client-urls=http://etcd-2:2379
      - --initial-advertise-peer-urls=http://etcd-2:2380
      - --initial-cluster=default=http://etcd-1:2380,etcd-2=http://etcd-2:2380
      - --initial-cluster-state=existing
    depends_on:
      join-etcd-2: {condition: service_completed_successfully}
    volumes: ["etcd-2:/var/lib/etcd"]

  join-etcd-3:
    <<: *join
    command: [sh, /join-etcd.sh, etcd-3]
    depends_on:
      etcd-2: {condition: service_started}
    volumes: ["./join-etcd.sh:/join-etcd.sh:ro", "etcd-3:/var/lib/etcd:ro"]

  etcd-3:
    <<: *etcd
    command:
      - etcd
      - --name=etcd-3
      - --advertise-client-urls=http://etcd-3:2379
      - --initial-advertise-peer-urls=http://etcd-3:2380
      - --initial-cluster=default=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
      - --initial-cluster-state=existing
    depends_on:
      join-etcd-3: {condition: service_completed_successfully}
    volumes: ["etcd-3:/var/lib/etcd"]

  promote-etcd-3:
    <<: *join
    command: [sh, /join-etcd.sh]
    depends_on:
      etcd-3: {condition: service_started}
    volumes: ["./join-etcd.sh:/join-etcd.sh:ro"]

  # Waits up to 30 s for etcd, and changes nothing once a broker has started.
  initialize:
    <<: *hulse
    restart: on-failure
    depends_on:
      promote-etcd-3: {condition: service_completed_successfully}
    command:
      - hulse
      - initialize-cluster-metadata
      - --only-if-new
      - --cluster=hulse
      - --metadata-store=etcd:http://etcd-1:2379,http://etcd-2:2379,http://etcd-3:2379
      - --web-service-url=http://broker-1:8080
      - --broker-service-url=pulsar://broker-1:6640

  bookie-1:
    <<: *bookie
    environment:
      <<: *bookie-settings
      PULSAR_PREFIX_advertisedAddress: bookie-1
    volumes: ["bookie-1:/pulsar/data"]

  bookie-2:
    <<: *bookie
    environment:
      <<: *bookie-settings
      PULSAR_PREFIX_advertisedAddress: bookie-2
    volumes: ["bookie-2:/pulsar/data"]

  bookie-3:
    <<: *bookie
    environment:
      <<: *bookie-settings
      PULSAR_PREFIX_advertisedAddress: bookie-3
    volumes: ["bookie-3:/pulsar/data"]

  broker-1:
    <<: *broker
    environment:
      <<: *broker-settings
      PULSAR_PREFIX_advertisedAddress: broker-1
      PULSAR_PREFIX_advertisedListeners: internal:pulsar://broker-1:6640,host:pulsar://127.0.0.1:6650
      PULSAR_PREFIX_bindAddresses: host:pulsar://0.0.0.0:6650
    ports: ["127.0.0.1:6650:6650", "127.0.0.1:8080:8080"]

  broker-2:
    <<: *broker
    environment:
      <<: *broker-settings
      PULSAR_PREFIX_advertisedAddress: broker-2
      PULSAR_PREFIX_advertisedListeners: internal:pulsar://broker-2:6640,host:pulsar://127.0.0.1:6651
      PULSAR_PREFIX_bindAddresses: host:pulsar://0.0.0.0:6651
    ports: ["127.0.0.1:6651:6651"]

volumes:
  etcd-1:
  etcd-2:
  etcd-3:
  bookie-1:
  bookie-2:
  bookie-3:
