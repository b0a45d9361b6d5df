# Rendered from deploy/helm/ottla by `chaos-tests/system/run -k plain_manifests --write`.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla, app.kubernetes.io/version: 0.6.0}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ottla-startup
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla, app.kubernetes.io/version: 0.6.0}
data: {OTTLA_FORMAT_JOIN: 'true', OTTLA_PAUSED_NODES: ''}
---
apiVersion: v1
kind: Service
metadata:
  name: ottla-nodes
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla, app.kubernetes.io/version: 0.6.0}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
  ports:
  - {name: grpc, port: 7401, targetPort: grpc}
  - {name: http, port: 7501, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: ottla
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla, app.kubernetes.io/version: 0.6.0}
spec:
  selector: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
  ports:
  - {name: grpc, port: 7401, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla, app.kubernetes.io/version: 0.6.0}
  annotations: {argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
spec:
  serviceName: ottla-nodes
  replicas: 3
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
      annotations: {argocd.argoproj.io/sync-options: Prune=false}
    spec:
      terminationGracePeriodSeconds: 150
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
      topologySpreadConstraints:
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
      initContainers:
      - name: format
        args: [node, format]
        envFrom:
        - configMapRef: {name: ottla}
        - configMapRef: {name: ottla-startup}
        - configMapRef: {name: ottla-founded, optional: true}
        image: ottla:0.6.0
        imagePullPolicy: IfNotPresent
        env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
        - name: OTTLA_NODE_ID
          valueFrom:
            fieldRef: {fieldPath: 'metadata.labels[''apps.kubernetes.io/pod-index'']'}
        - {name: OTTLA_ADVERTISE, value: 'ottla-$(OTTLA_NODE_ID).ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401'}
        - {name: OTTLA_VOTERS, value: '1=ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,2=ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,3=ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401'}
        - {name: OTTLA_BOOTSTRAP, value: '127.0.0.1:7401,ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401'}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: data, mountPath: /var/lib/ottla}
        resources:
          limits: {memory: 2Gi}
          requests: {cpu: 500m, memory: 1Gi}
      containers:
      - name: ottla
        args: [node]
        image: ottla:0.6.0
        imagePullPolicy: IfNotPresent
        env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
        - name: OTTLA_NODE_ID
          valueFrom:
            fieldRef: {fieldPath: 'metadata.labels[''apps.kubernetes.io/pod-index'']'}
        - {name: OTTLA_ADVERTISE, value: 'ottla-$(OTTLA_NODE_ID).ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401'}
        - {name: OTTLA_VOTERS, value: '1=ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,2=ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,3=ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401'}
        - {name: OTTLA_BOOTSTRAP, value: '127.0.0.1:7401,ottla-1.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-2.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401,ottla-3.ottla-nodes.$(POD_NAMESPACE).svc.cluster.local:7401'}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: data, mountPath: /var/lib/ottla}
        ports:
        - {name: grpc, containerPort: 7401}
        - {name: http, containerPort: 7501}
        startupProbe:
          httpGet: {path: /livez, port: http, scheme: HTTP}
          periodSeconds: 2
          failureThreshold: 150
          terminationGracePeriodSeconds: 10
        livenessProbe:
          httpGet: {path: /livez, port: http, scheme: HTTP}
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 10
          terminationGracePeriodSeconds: 10
        readinessProbe:
          httpGet: {path: /readyz, port: http, scheme: HTTP}
          periodSeconds: 2
          timeoutSeconds: 3
          failureThreshold: 3
        lifecycle:
          preStop:
            exec:
              command: [/usr/bin/ottla, cluster, restart-check, '--bootstrap=127.0.0.1:7401', --wait, '--service=ottla:7401', --timeout=120s]
        resources:
          limits: {memory: 2Gi}
          requests: {cpu: 500m, memory: 1Gi}
        envFrom:
        - configMapRef: {name: ottla}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 100Gi}
