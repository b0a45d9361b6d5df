# The hook that protects volume claims from Argo CD. List it in an overlay, after secure or open.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ottla
resources: [keep-claims.yaml]
