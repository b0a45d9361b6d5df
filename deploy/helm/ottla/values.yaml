# Default values of the Ottla chart. See docs/operate/kubernetes.md.

image:
  repository: ottla
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 1 to 64 characters of [A-Za-z0-9_-]. Do not change it: the data directories store it.
clusterId: ottla

# Lets blank disks form a new cluster: true, or the last day (UTC) on which they may, such as "2027-01-31".
# Use a date in Git. It has no effect once the ConfigMap ottla-founded exists. Changing it restarts no pods.
foundCluster: false

# The number of nodes; their ids are 1 to `replicas`. Before lowering it, run `ottla cluster drain` and
# `ottla cluster remove` for the highest ids.
replicas: 3

# The number of initial voters, 1, 3 or 5: nodes 1 to `voters`. Do not change it after the first start; use
# `ottla cluster add` and `ottla cluster remove` instead.
voters: 3

# Node options (see deploy/ottla.toml), such as max_connections. A change restarts the pods, so prefer
# `ottla cluster config` for dynamic options. Values are strings, integers, booleans or lists. Quote "on",
# "off" and integers of 2^53 or more.
options: {}

# Opens port 9092 for Kafka clients inside Kubernetes.
kafka: false
# Opens port 7601 for the REST API.
rest: false

# Secrets of tiered storage. Set the bucket itself in `options`.
bucket:
  # With the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
  # Nodes reload them.
  credentialsSecret: ""
  # With the encryption keys under the key `keys`.
  keysSecret: ""

# Declarations (docs/operate/apply.md) that a hook applies after each install, upgrade or sync.
apply:
  # Contents by relative path, such as shop.toml or schemas/order.proto. At most 1 MiB in total.
  files: {}
  # An existing ConfigMap with more files.
  configMap: ""
  # A Secret whose keys become the files in secrets/.
  secret: ""
  # The topics, queues and subjects whose records a change may destroy or move.
  allow: []

argoCD:
  # Whether `helm template` renders the hooks for Argo CD: true, false, or auto, which detects Argo CD.
  hooks: auto
  # Of the hook that annotates the volume claims. Default: registry.k8s.io/kubectl:v1.34.3.
  kubectlImage: ""

# With OnDelete, a pod gets a change only when you delete it.
updateStrategy: RollingUpdate
# Ids of nodes whose next pod waits in its init container, for offline commands.
pausedNodes: []
# The Helm revision, or the id of a change, that skips the safety checks. A rejection prints both.
skipChecks: 0
# The pods that run those checks, `helm test` and the other hooks.
hooks:
  timeoutSeconds: 120
  # How long hooks wait for the cluster, after founding it and before applying declarations.
  waitSeconds: 240
  # Default: requests of 50m and 64Mi, and limits of 1 CPU and 512Mi.
  resources: {}
  # Override podAnnotations and podLabels, for example to omit a sidecar that never exits.
  podAnnotations: {}
  podLabels: {}

# Access from outside Kubernetes: one Service per pod, for the listener `external`.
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
  # One map per Service, starting with node 1; for example, to set static IP addresses.
  perPodAnnotations: []

  # A Secret with `tls.crt` and `tls.key`, valid for the advertised hosts. Default: the nodes'
  # certificate. A generated one covers `host` and `hosts`.
  certificates: ""
  # "off", allow or require. Default: require with `certificates` above, otherwise security.tls.
  tls: ""
  # A Secret whose `ca.crt` signs client certificates. Default: the nodes' CA.
  clientCA: ""
  # Whether clients present a certificate: none, requested or required. Default: the option
  # tls_client_auth, or else requested with `clientCA`.
  clientAuth: ""
  # The accepted methods, out of scram, plain, oauth, certificate and anonymous. Needs access
  # control. []: all of them, plain and oauth only over TLS.
  authentication: []

security:
  # TLS and access control. With false, anyone who can reach the ports has full access.
  enabled: true
  # Your own Secret with `ca.crt`, `tls.crt` and `tls.key`, as cert-manager writes it. Default: generated.
  # docs/operate/kubernetes.md#security-and-monitoring lists the names that the certificate must cover.
  certificates: ""
  # For the steps of docs/operate/kubernetes.md#secure-an-open-cluster. Unless accessControl is "on", anyone who
  # can reach the ports has full access.
  tls: require
  accessControl: "on"
  # The superuser of a new cluster, and your own Secret with its password under the key `password`.
  # Default: generated, if the certificates are.
  superuser: admin
  passwordSecret: ""

# The pod label that sets the option `rack`, such as topology.kubernetes.io/zone if Kubernetes copies it to
# pods. "" leaves `rack` unset.
rackFromLabel: ""

# The address to bind to. Use "[::]" for IPv6-only pods.
listenHost: 0.0.0.0
# The Kubernetes DNS domain. Nodes advertise fully qualified names, which resolve in every namespace.
clusterDomain: cluster.local

storage:
  # To change it, follow docs/operate/kubernetes.md#enlarge-the-volumes.
  size: 100Gi
  # "" selects the default StorageClass. Prefer local disks: Ottla replicates the data itself.
  className: ""
  # A second volume for each pod's journal, such as 1Gi. It nearly doubles the write rate if a volume's
  # bandwidth is the limit. See docs/operate/kubernetes.md#add-journal-volumes.
  journal:
    size: ""
    className: ""

# No CPU limit: throttling can make a healthy node lose leadership. Memory use depends on hot_tail_bytes,
# max_in_flight_produce_bytes and log_cleaner_key_map_bytes (64 to 128 MiB each by default), and on the
# number of partitions and connections.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}

# How long the preStop hook waits for `ottla cluster restart-check` to pass. The node then stops anyway, so
# that an eviction cannot block forever.
preStopSeconds: 120
# Time allowed after SIGTERM to transfer leadership (shutdown_timeout_ms, 8 s) and finish in-flight requests.
stopSeconds: 30

# `required` puts each pod on a different machine. Use `preferred` only for test clusters.
antiAffinity: required
# The node label that defines failure domains. Pods are spread evenly across them.
topologyKey: topology.kubernetes.io/zone

nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}
priorityClassName: ""

serviceAccount:
  create: false
  # Default: the StatefulSet's name with `create`, and otherwise the namespace's default account.
  name: ""
  annotations: {}

# In Kubernetes' syntax. They apply to all containers, including those of the hooks.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Merged into defaults that meet the `restricted` Pod Security Standard, with user and group 65532.
podSecurityContext: {}
securityContext: {}
# Leaves runAsUser, runAsGroup and fsGroup to the platform, as OpenShift requires.
omitIds: false

# Requires the Prometheus Operator's CRDs and, for the dashboard, Grafana's sidecar.
monitoring:
  podMonitor: false
  rules: false
  dashboard: false
  scrapeInterval: 15s
  # Added to the PodMonitor, the rules and the dashboard, to match label selectors.
  labels: {}
  # With access control, the PodMonitor logs in over HTTPS, with a generated certificate or one of these Secrets:
  # `tls.crt` and `tls.key`, as from `ottla certs client prometheus`,
  clientCertificate: ""
  # or `username` and `password`, of a user that you create with `ottla user create`.
  basicAuth: ""
  # The user in that Secret. It is added to the option metrics_users, so it needs no ACL.
  user: prometheus
  # To verify the nodes: a Secret with `ca.crt` (default: the nodes'), and a name in
  # their certificate (default: that of the bootstrap Service).
  serverCA: ""
  serverName: ""
