# Adds TLS and access control to compose.yaml:
#   docker compose -f deploy/compose/compose.yaml -f deploy/compose/secure.yaml up --build -d
# To log in, see docs/start/installation.md#compose.
x-secure: &secure
  OTTLA_ALLOW_UNAUTHENTICATED: "false"
  OTTLA_TLS: require
  OTTLA_TLS_CA: /etc/ottla/certs/ca.pem
  OTTLA_TLS_CERTIFICATE: /etc/ottla/certs/node.pem
  OTTLA_TLS_KEY: /etc/ottla/certs/node.key
  OTTLA_ACCESS_CONTROL: "on"
  OTTLA_METRICS_USERS: prometheus

x-certs: &certs
  certs: {condition: service_completed_successfully}

x-job: &job
  network_mode: none
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  # Each start issues a new certificate for all nodes, from the same CA. `ottla certs` adds
  # localhost and 127.0.0.1, which covers the listener `host`.
  certs:
    <<: *job
    image: ${OTTLA_IMAGE:-ottla}
    command: [certs, node, node, --create-ca, --host, "node-1,node-2,node-3", --dir, /var/lib/ottla/certs]
    # The image's user can write to this directory.
    volumes: ["certs:/var/lib/ottla"]

  issue-prometheus-cert:
    <<: *job
    image: ${OTTLA_IMAGE:-ottla}
    command: [certs, client, prometheus, --dir, /var/lib/ottla/certs]
    volumes: ["certs:/var/lib/ottla"]
    depends_on: *certs

  # Prometheus runs as another user (65534) and must not see the CA's or the nodes' key, so it
  # gets copies of its files in a separate volume. Its image has BusyBox.
  copy-prometheus-cert:
    <<: *job
    image: ${OTTLA_PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE]
    entrypoint: [sh, -ec]
    command:
      - cp /from/certs/ca.pem /from/certs/prometheus.* /to; chown 65534:65534 /to/*
    volumes: ["certs:/from:ro", "prometheus-certs:/to"]
    depends_on: {issue-prometheus-cert: {condition: service_completed_successfully}}

  # Logs the password of `admin` on the first start.
  format-1:
    command: [node, format, --superuser, admin]
    environment: *secure
    volumes: ["certs:/etc/ottla:ro"]
    depends_on: *certs
  format-2:
    environment: *secure
    volumes: ["certs:/etc/ottla:ro"]
    depends_on: *certs
  format-3:
    environment: *secure
    volumes: ["certs:/etc/ottla:ro"]
    depends_on: *certs

  node-1:
    environment: *secure
    volumes: ["certs:/etc/ottla:ro"]
  node-2:
    environment: *secure
    volumes: ["certs:/etc/ottla:ro"]
  node-3:
    environment: *secure
    volumes: ["certs:/etc/ottla:ro"]

  prometheus:
    volumes:
      - ./prometheus-secure.yml:/etc/prometheus/prometheus.yml:ro
      - prometheus-certs:/etc/prometheus/certs:ro
    depends_on: {copy-prometheus-cert: {condition: service_completed_successfully}}

volumes:
  certs:
  prometheus-certs:
