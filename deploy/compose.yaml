# A cluster on one machine: etcd, three bookies and two brokers. See docs/operate/bookie.md.
# Clients on the host use pulsar://127.0.0.1:6650, and other containers pulsar://broker-1:6640.
name: hulse

x-hulse: &hulse
  image: ${HULSE_IMAGE:-hulse:0.2.0}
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
  PULSAR_PREFIX_metadataServiceUri: etcd:http://etcd-1:2379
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
  PULSAR_PREFIX_metadataStoreUrl: etcd:http://etcd-1:2379
  PULSAR_PREFIX_brokerServicePort: "6640"
  PULSAR_PREFIX_webServicePort: "8080"

services:
  etcd-1:
    image: quay.io/coreos/etcd:v3.5.21
    restart: unless-stopped
    stop_grace_period: 10s
    command:
      - etcd
      - --name=default
      - --data-dir=/var/lib/etcd/data
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://etcd-1:2379
      - --listen-peer-urls=http://127.0.0.1:2380
      - --initial-advertise-peer-urls=http://127.0.0.1:2380
      - --initial-cluster=default=http://127.0.0.1:2380
      # Without compaction, etcd grows to its quota and then refuses writes. See docs/operate/etcd.md.
      - --auto-compaction-retention=1h
      - --quota-backend-bytes=2147483648
    volumes: ["etcd-1:/var/lib/etcd"]

  # Waits up to 30 s for etcd, and changes nothing once a broker has started.
  initialize:
    <<: *hulse
    restart: on-failure
    depends_on:
      etcd-1: {condition: service_started}
    command:
      - hulse
      - initialize-cluster-metadata
      - --only-if-new
      - --cluster=hulse
      - --metadata-store=etcd:http://etcd-1:2379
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
  bookie-1:
  bookie-2:
  bookie-3:
