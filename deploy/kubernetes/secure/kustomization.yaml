# ../open with TLS and access control. The Secrets `ottla-certs` (ca.crt, tls.crt, tls.key) and
# `ottla-superuser` (password) come first: docs/operate/kubernetes.md.
#   kubectl apply -k deploy/kubernetes/secure-found     a new cluster, once
#   kubectl apply -k deploy/kubernetes/secure           when it is healthy, and ever after
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../open]
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: ottla, namespace: ottla}
      data:
        OTTLA_ALLOW_UNAUTHENTICATED: null
        OTTLA_TLS: require
        OTTLA_ACCESS_CONTROL: "on"
        OTTLA_TLS_CA: /etc/ottla/certs/ca.crt
        OTTLA_TLS_CERTIFICATE: /etc/ottla/certs/tls.crt
        OTTLA_TLS_KEY: /etc/ottla/certs/tls.key
  - patch: |
      apiVersion: v1
      kind: Service
      metadata: {name: ottla, namespace: ottla}
      spec:
        ports:
          - {port: 7401, appProtocol: https}
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: ottla, namespace: ottla}
      spec:
        template:
          spec:
            volumes:
              - name: certificates
                secret: {secretName: ottla-certs, defaultMode: 0440}
              - name: password
                secret: {secretName: ottla-superuser, defaultMode: 0440}
            initContainers:
              - name: format
                args:
                  - node
                  - format
                  - --superuser=admin
                  - --new-password-file=/etc/ottla/superuser/password
                volumeMounts:
                  - {name: certificates, mountPath: /etc/ottla/certs, readOnly: true}
                  - {name: password, mountPath: /etc/ottla/superuser, readOnly: true}
            containers:
              - name: ottla
                volumeMounts:
                  - {name: certificates, mountPath: /etc/ottla/certs, readOnly: true}
