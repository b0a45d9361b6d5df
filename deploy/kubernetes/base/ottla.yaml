# Rendered from deploy/helm/ottla by `chaos-tests/system/run -k plain_manifests --write`.
---
# Source: ottla/templates/pdb.yaml
# Evictions take one node at a time, as a rolling update does: three replicas bear one loss.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: ottla
    app.kubernetes.io/version: "0.4.0"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: ottla
      app.kubernetes.io/instance: ottla
---
# Source: ottla/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: ottla
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: ottla
    app.kubernetes.io/version: "0.4.0"
data:
  OTTLA_CLUSTER_ID: "ottla"
  # Read by `ottla node format`, when a pod is started.
  OTTLA_FORMAT_JOIN: "true"
  OTTLA_LISTEN: "0.0.0.0:7401"
  OTTLA_HTTP_LISTEN: "0.0.0.0:7501"
  OTTLA_LOG_FORMAT: json
---
# Source: ottla/templates/services.yaml
# What nodes, and clients once they know the cluster, reach each node by. Also before it is
# ready: it becomes so by talking to the others.
apiVersion: v1
kind: Service
metadata:
  name: ottla-nodes
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: ottla
    app.kubernetes.io/version: "0.4.0"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: ottla
  ports:
    - {name: grpc, port: 7401, targetPort: grpc}
    - {name: http, port: 7501, targetPort: http}
---
# Source: ottla/templates/services.yaml
# What clients are told to begin with: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: ottla
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: ottla
    app.kubernetes.io/version: "0.4.0"
spec:
  selector:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: ottla
  ports:
    - {name: grpc, port: 7401, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
# Source: ottla/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
  labels:
    app.kubernetes.io/name: ottla
    app.kubernetes.io/instance: ottla
    app.kubernetes.io/version: "0.4.0"
spec:
  serviceName: ottla-nodes
  replicas: 3
  # Node ids begin with 1.
  ordinals: {start: 1}
  # A cluster begins when a majority of its voters is there: none of them may wait for
  # another to be ready. Updates go one at a time all the same.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      app.kubernetes.io/name: ottla
      app.kubernetes.io/instance: ottla
  template:
    metadata:
      labels:
        app.kubernetes.io/name: ottla
        app.kubernetes.io/instance: ottla
      annotations:
        # What needs a restart; foundCluster does not.
        ottla/options: 0926e089d8378a6c8d072b096129f43e33480651e6911ca56ae4cafc92032253
    spec:
      # preStop's time counts too.
      terminationGracePeriodSeconds: 150
      automountServiceAccountToken: false
      # Their variables would begin with OTTLA_ too.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: ottla
                  app.kubernetes.io/instance: ottla
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: ottla
              app.kubernetes.io/instance: ottla
      initContainers:
        # Changes nothing in a directory that is formatted. OTTLA_FORMAT_JOIN says what
        # becomes of a blank one.
        - name: format
          args: [node, format]
          image: ottla:0.4.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: OTTLA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: OTTLA_ADVERTISE
              value: ottla-$(OTTLA_NODE_ID).ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401
            - name: OTTLA_VOTERS
              value: 1=ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,2=ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,3=ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401
            - name: OTTLA_BOOTSTRAP
              value: 127.0.0.1:7401,ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401
          envFrom:
            - configMapRef: {name: ottla}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ottla}
      containers:
        - name: ottla
          args: [node]
          image: ottla:0.4.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: OTTLA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: OTTLA_ADVERTISE
              value: ottla-$(OTTLA_NODE_ID).ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401
            - name: OTTLA_VOTERS
              value: 1=ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,2=ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,3=ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401
            - name: OTTLA_BOOTSTRAP
              value: 127.0.0.1:7401,ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401
          envFrom:
            - configMapRef: {name: ottla}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ottla}
          ports:
            - {name: grpc, containerPort: 7401}
            - {name: http, containerPort: 7501}
          # Logs are opened before a node is ready; many of them after a crash take their time.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          # Fails for neither a missing leader nor a full disk: a restart mends neither.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            # Waits until the others can do without this node, as far as waiting helps; then
            # SIGTERM hands its leaderships over.
            preStop:
              exec:
                command:
                  - /usr/bin/ottla
                  - cluster
                  - restart-check
                  - --bootstrap=127.0.0.1:7401
                  - --wait
                  - --timeout
                  - 120s
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 1Gi
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: ottla
          app.kubernetes.io/instance: ottla
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
