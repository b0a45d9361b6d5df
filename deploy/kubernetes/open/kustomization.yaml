# Three nodes in the namespace `ottla`, to which anyone who reaches them has full access. Prefer ../secure.
#   kubectl apply -k deploy/kubernetes/open-found     a new cluster, once
#   kubectl apply -k deploy/kubernetes/open           when it is healthy, and ever after
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ottla
resources: [namespace.yaml, ottla.yaml]
# Its name gets a hash of its content, so a change restarts the pods, and each keeps its own version.
configMapGenerator:
  - {name: ottla, envs: [ottla.env]}
images:
  # newName: that of your registry.
  - {name: ottla, newTag: 0.6.0}
