apiVersion: v1
kind: Namespace
metadata:
  name: ottla
  annotations:
    # Deleting the namespace would delete the volume claims.
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  labels:
    # Nodes need nothing that the strictest standard forbids.
    pod-security.kubernetes.io/enforce: restricted
