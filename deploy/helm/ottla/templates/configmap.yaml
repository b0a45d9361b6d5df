apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ottla.name" . }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
data:
  OTTLA_CLUSTER_ID: {{ .Values.clusterId | quote }}
  # Read by `ottla node format`, when a pod is started.
  OTTLA_FORMAT_JOIN: {{ not .Values.foundCluster | quote }}
  OTTLA_LISTEN: "{{ .Values.listenHost }}:7401"
  OTTLA_HTTP_LISTEN: "{{ .Values.listenHost }}:7501"
  {{- if .Values.kafka }}
  OTTLA_KAFKA_LISTEN: "{{ .Values.listenHost }}:9092"
  {{- end }}
  OTTLA_LOG_FORMAT: json
  {{- with .Values.security }}
  {{- if .certificates }}
  OTTLA_TLS: {{ .tls }}
  OTTLA_ACCESS_CONTROL: {{ .accessControl | quote }}
  OTTLA_TLS_CA: /etc/ottla/certs/ca.crt
  OTTLA_TLS_CERTIFICATE: /etc/ottla/certs/tls.crt
  OTTLA_TLS_KEY: /etc/ottla/certs/tls.key
  {{- end }}
  {{- end }}
  {{- range $name, $value := include "ottla.options" . | fromJson }}
  OTTLA_{{ upper $name }}: {{ quote $value }}
  {{- end }}
