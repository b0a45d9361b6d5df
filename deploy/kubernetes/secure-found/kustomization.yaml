# As ../open-found, for a cluster with TLS and access control. Apply ../secure afterwards.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../secure]
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: ottla-startup, namespace: ottla}
      data: {OTTLA_FORMAT_JOIN: "false"}
