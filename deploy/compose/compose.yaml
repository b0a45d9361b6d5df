# Three nodes, Prometheus and Grafana on one machine. For evaluation and tests only: the nodes share one disk.
# See docs/start/installation.md#compose.
x-image: &image
  image: ${OTTLA_IMAGE:-ottla}
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  # A node needs only its ports and its volume.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *image
  restart: unless-stopped
  # On SIGTERM, a node transfers leadership (up to 8 s), then finishes in-flight requests.
  stop_grace_period: 30s
  healthcheck:
    # Checks readiness, for `depends_on`. Compose does not restart unhealthy containers.
    test: ["CMD", "/usr/bin/ottla", "node", "health"]
    interval: 2s
    timeout: 5s
    retries: 5
    start_period: 30s

# Formatting is idempotent, so it can run at every start.
x-format: &format
  <<: *image
  command: [node, format]
  network_mode: none

x-cluster: &cluster
  OTTLA_CLUSTER_ID: ${OTTLA_CLUSTER_ID:-compose}
  OTTLA_VOTERS: 1=node-1:7401,2=node-2:7402,3=node-3:7403
  OTTLA_BOOTSTRAP: node-1:7401,node-2:7402,node-3:7403
  OTTLA_LOG_FORMAT: json
  # The ports are published on loopback only, but other containers on the network have full access.
  OTTLA_ALLOW_UNAUTHENTICATED: "true"
  # Read-only unless access control is on.
  OTTLA_CONSOLE: "true"
  OTTLA_LISTENERS_HOST_LISTEN: 0.0.0.0:7411
  OTTLA_LISTENERS_HOST_KAFKA_LISTEN: 0.0.0.0:9192

# Containers use the default listener, which advertises node-N. The published ports map to the
# listener `host`, which advertises 127.0.0.1: `localhost` may resolve to ::1, where nothing is
# published.
x-node-1: &node-1
  <<: *cluster
  OTTLA_NODE_ID: "1"
  OTTLA_LISTEN: 0.0.0.0:7401
  OTTLA_ADVERTISE: node-1:7401
  OTTLA_KAFKA_LISTEN: 0.0.0.0:9092
  OTTLA_LISTENERS_HOST_ADVERTISE: 127.0.0.1:7401
  OTTLA_LISTENERS_HOST_KAFKA_ADVERTISE: 127.0.0.1:9092
x-node-2: &node-2
  <<: *cluster
  OTTLA_NODE_ID: "2"
  OTTLA_LISTEN: 0.0.0.0:7402
  OTTLA_ADVERTISE: node-2:7402
  OTTLA_KAFKA_LISTEN: 0.0.0.0:9093
  OTTLA_LISTENERS_HOST_ADVERTISE: 127.0.0.1:7402
  OTTLA_LISTENERS_HOST_KAFKA_ADVERTISE: 127.0.0.1:9093
x-node-3: &node-3
  <<: *cluster
  OTTLA_NODE_ID: "3"
  OTTLA_LISTEN: 0.0.0.0:7403
  OTTLA_ADVERTISE: node-3:7403
  OTTLA_KAFKA_LISTEN: 0.0.0.0:9094
  OTTLA_LISTENERS_HOST_ADVERTISE: 127.0.0.1:7403
  OTTLA_LISTENERS_HOST_KAFKA_ADVERTISE: 127.0.0.1:9094

services:
  format-1:
    <<: *format
    environment: *node-1
    volumes: ["node-1:/var/lib/ottla"]
  format-2:
    <<: *format
    environment: *node-2
    volumes: ["node-2:/var/lib/ottla"]
  format-3:
    <<: *format
    environment: *node-3
    volumes: ["node-3:/var/lib/ottla"]

  node-1:
    <<: *node
    environment: *node-1
    volumes: ["node-1:/var/lib/ottla"]
    ports:
      - "127.0.0.1:7401:7411" # gRPC
      - "127.0.0.1:7501:7501" # console, metrics
      - "127.0.0.1:9092:9192" # Kafka
    depends_on: {format-1: {condition: service_completed_successfully}}
  node-2:
    <<: *node
    environment: *node-2
    volumes: ["node-2:/var/lib/ottla"]
    ports:
      - "127.0.0.1:7402:7411" # gRPC
      - "127.0.0.1:7502:7501" # console, metrics
      - "127.0.0.1:9093:9192" # Kafka
    depends_on: {format-2: {condition: service_completed_successfully}}
  node-3:
    <<: *node
    environment: *node-3
    volumes: ["node-3:/var/lib/ottla"]
    ports:
      - "127.0.0.1:7403:7411" # gRPC
      - "127.0.0.1:7503:7501" # console, metrics
      - "127.0.0.1:9094:9192" # Kafka
    depends_on: {format-3: {condition: service_completed_successfully}}

  prometheus:
    image: ${OTTLA_PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../alerts/ottla.rules.yml:/etc/prometheus/ottla.rules.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]
    restart: unless-stopped

  grafana:
    image: ${OTTLA_GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    environment:
      # Anonymous viewing is acceptable because the port is published on loopback only.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/ottla.json
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]
    depends_on: [prometheus]
    restart: unless-stopped

volumes:
  node-1:
  node-2:
  node-3:
  prometheus:
