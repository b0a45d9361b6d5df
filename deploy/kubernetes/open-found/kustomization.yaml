# For a new cluster only: blank disks are formatted even if no voter answers. Apply ../open
# afterwards: otherwise a majority of lost disks would found a second cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../open]
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: ottla-startup, namespace: ottla}
      data: {OTTLA_FORMAT_JOIN: "false"}
