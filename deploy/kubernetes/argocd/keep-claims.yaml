# Rendered from deploy/helm/ottla by `chaos-tests/system/run -k plain_manifests --write`.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ottla-keep-claims
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ottla-keep-claims
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
rules:
- apiGroups: ['']
  resources: [persistentvolumeclaims]
  verbs: [get, list, patch]
- apiGroups: ['']
  resources: [pods]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ottla-keep-claims
  labels: {app.kubernetes.io/name: ottla, app.kubernetes.io/instance: ottla}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: ottla-keep-claims}
subjects:
- {kind: ServiceAccount, name: ottla-keep-claims, namespace: ottla}
---
apiVersion: v1
kind: Pod
metadata:
  name: ottla-keep-claims
  labels: {app.kubernetes.io/name: ottla-check, app.kubernetes.io/instance: ottla, apps.kubernetes.io/pod-index: '1'}
  annotations: {helm.sh/hook: 'post-install,post-upgrade', helm.sh/hook-delete-policy: 'before-hook-creation,hook-succeeded', argocd.argoproj.io/hook: Sync, helm.sh/hook-output-log-policy: hook-failed}
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 120
  terminationGracePeriodSeconds: 1
  serviceAccountName: ottla-keep-claims
  automountServiceAccountToken: true
  enableServiceLinks: false
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: annotate
    image: registry.k8s.io/kubectl:v1.34.3
    command: [kubectl, annotate, pvc, --overwrite, '--selector=app.kubernetes.io/name=ottla,app.kubernetes.io/instance=ottla', 'argocd.argoproj.io/sync-options=Prune=false,Delete=false']
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
      readOnlyRootFilesystem: true
    resources:
      limits: {cpu: '1', memory: 512Mi}
      requests: {cpu: 50m, memory: 64Mi}
    terminationMessagePolicy: FallbackToLogsOnError
  initContainers:
  - name: wait
    image: registry.k8s.io/kubectl:v1.34.3
    command: [kubectl, wait, --for=create, --timeout=90s, pod/ottla-3]
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
      readOnlyRootFilesystem: true
    resources:
      limits: {cpu: '1', memory: 512Mi}
      requests: {cpu: 50m, memory: 64Mi}
    terminationMessagePolicy: FallbackToLogsOnError
