# What is set for a cluster of Ottla. Each value that is no plain name says why it is so.

image:
  repository: ottla
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The name of the cluster: 1 to 64 of [A-Za-z0-9_-]. Never changed: data directories bear it.
clusterId: ottla

# True only while a new cluster begins: blank disks are formatted without a quorum. Else they
# are formatted only while a majority of the voters answers, so that a majority of lost
# disks never founds a second cluster beside what is left of the first. Changing it restarts
# nothing.
foundCluster: false

# Nodes, with the ids 1 to `replicas`. Drain a node (`ottla cluster drain`) and remove it
# before there are fewer.
replicas: 3

# The nodes 1 to `voters` are those that a new cluster begins with: 3 or 5. Never changed;
# who votes later is up to `ottla cluster add` and `remove`.
voters: 3

# Options of every node, by name (deploy/ottla.toml): those that need a restart, such as
# max_connections. What changes while nodes run is better set with `ottla cluster config`.
# A value is a string, integer, boolean or list. Quote "on", "off" and integers from 2^53.
options: {}

# Opens port 9092 for Kafka clients inside Kubernetes.
kafka: false

# Access from outside Kubernetes: one Service per pod, leading to the listener `external`.
# In `host` and in annotations, {id} is replaced by the node id.
external:
  # NodePort or LoadBalancer. "": no external access.
  type: ""
  protocols: [grpc, kafka]

  # The host that each pod advertises: a pattern such as "ottla-{id}.example.com", or a list of
  # names or IP addresses, starting with node 1. LoadBalancer needs a different host per pod.
  # With NodePort, pods may share a host; if neither value is set, each pod advertises the IP
  # address of its Kubernetes node (status.hostIP).
  host: ""
  hosts: []

  # NodePort: node N gets port base + N. To advertise the Kubernetes node's IP address, the bases
  # must end in 0 and `replicas` must be at most 9, because the kubelet can append a digit but
  # cannot add.
  grpcNodePortBase: 30010
  kafkaNodePortBase: 30050

  # LoadBalancer: the ports of each load balancer, its class, and the CIDRs that may connect.
  grpcPort: 7401
  kafkaPort: 9092
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

  # Local keeps the client's IP address, but a node port then works only on the pod's own machine.
  externalTrafficPolicy: Cluster
  # For every Service. {host} is replaced by the pod's host, as in
  #   external-dns.alpha.kubernetes.io/hostname: "{host}"
  annotations: {}
  # For single Services, starting with node 1: a static IP address, for example.
  perPodAnnotations: []

  # A Secret with `tls.crt` and `tls.key`. Default: security.certificates. Either way, the
  # certificate must be valid for the advertised hosts.
  certificates: ""
  # "off", allow or require. Default: require with `certificates` above, otherwise security.tls.
  tls: ""
  # A Secret whose `ca.crt` signs client certificates. Default: the CA of security.certificates.
  clientCA: ""
  # Whether clients present a certificate: none, requested or required. Default: the option
  # tls_client_auth, or else requested with `clientCA`.
  clientAuth: ""
  # The accepted methods, out of scram, plain, oauth, certificate and anonymous. Needs access
  # control. []: all of them, plain and oauth only over TLS.
  authentication: []

security:
  # TLS and access control: the name of a Secret with `ca.crt`, `tls.crt` and `tls.key`, as
  # cert-manager writes it. Its certificate is for the names in docs/operations.md#kubernetes.
  # "": everybody who reaches the ports may do everything.
  certificates: ""
  # `allow` and `observe`, one after the other, while a cluster that has clients changes.
  tls: require
  accessControl: "on"
  # A new cluster has this user, with the password in the key `password` of this Secret.
  superuser: admin
  passwordSecret: ""

# A label of the pod that says its failure domain, for the option `rack`: where Kubernetes
# copies it from the machine to the pod, topology.kubernetes.io/zone. "" leaves `rack` unset.
rackFromLabel: ""

# Address that the ports bind to. "[::]" where pods have IPv6 only.
listenHost: 0.0.0.0
# Domain of the Kubernetes cluster: clients in every namespace are told names with it.
clusterDomain: cluster.local

storage:
  size: 100Gi
  # "": the default class. Local disks are what a replicated log wants.
  className: ""

# No limit of processor time: a node that is throttled loses its leaderships for nothing.
# Memory is bounded by options: hot_tail_bytes, max_in_flight_produce_bytes,
# log_cleaner_key_map_bytes, each 64 to 128 MiB, and what tails of logs and connections need.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}

# How long preStop waits until the others can do without a node (`ottla cluster restart-check
# --wait`). After that it is stopped all the same: an eviction must not wait for ever.
preStopSeconds: 120
# How long SIGTERM may take: shutdown_timeout_ms (8 s) to hand over, then what is under way.
stopSeconds: 30

# `required`: two nodes never share a machine. `preferred`: for a cluster to try things on.
antiAffinity: required
# Machines of this label's value are a failure domain: nodes are spread over them evenly.
topologyKey: topology.kubernetes.io/zone

nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClassName: ""

# What needs the Prometheus Operator's kinds, and Grafana's sidecar for dashboards.
monitoring:
  podMonitor: false
  rules: false
  dashboard: false
  scrapeInterval: 15s
  # Put on all three, for operators that choose by labels.
  labels: {}
  # With access control, the PodMonitor logs in over HTTPS with one of these Secrets:
  # `tls.crt` and `tls.key`, as from `ottla certs client prometheus`,
  clientCertificate: ""
  # or `username` and `password`, of a user that you create with `ottla user create`.
  basicAuth: ""
  # The user in that Secret. It is added to the option metrics_users, so it needs no ACL.
  user: prometheus
  # To verify the nodes: a Secret with `ca.crt` (default: security.certificates), and a name in
  # their certificate (default: that of the bootstrap Service).
  serverCA: ""
  serverName: ""
