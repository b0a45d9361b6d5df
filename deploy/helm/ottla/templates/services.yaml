# What nodes, and clients once they know the cluster, reach each node by. Also before it is
# ready: it becomes so by talking to the others.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.name" . }}-nodes
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7401, targetPort: grpc}
    - {name: http, port: 7501, targetPort: http}
    {{- if .Values.kafka }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
---
# What clients are told to begin with: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.name" . }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7401, targetPort: grpc, appProtocol: {{ if include "ottla.certificates" . }}https{{ else }}kubernetes.io/h2c{{ end }}}
    {{- if .Values.kafka }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
    {{- if .Values.rest }}
    - {name: rest, port: 7601, targetPort: rest}
    {{- end }}
