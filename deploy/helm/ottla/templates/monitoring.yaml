{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "ottla.name" . }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # Alerts and dashboard ask for the job `ottla`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  podMetricsEndpoints:
    {{- with .Values.monitoring }}
    - port: http
      path: /metrics
      interval: {{ .scrapeInterval }}
      {{- $ca := .serverCA | default (include "ottla.certificates" $) }}
      {{- $certificate := include "ottla.metricsCertificate" $ }}
      {{- $httpTls := get (include "ottla.options" $ | fromJson) "http_tls" }}
      {{- if and $ca (or $certificate .basicAuth .serverCA .serverName (eq $httpTls "require")) }}
      scheme: https
      tlsConfig:
        # Prometheus connects to the pod's IP address, which is not in the certificate.
        serverName: {{ .serverName | default (include "ottla.service" $) | quote }}
        ca: {secret: {name: {{ quote $ca }}, key: ca.crt}}
        {{- with $certificate }}
        cert: {secret: {name: {{ quote . }}, key: tls.crt}}
        keySecret: {name: {{ quote . }}, key: tls.key}
        {{- end }}
      {{- end }}
      {{- with .basicAuth }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ottla.name" . }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/ottla.rules.yml" | required "the chart's files/ottla.rules.yml is missing or empty" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ottla.name" . }}-dashboard
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
    # What Grafana's sidecar looks for.
    grafana_dashboard: "1"
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  ottla.json: |
    {{- .Files.Get "files/ottla.json" | required "the chart's files/ottla.json is missing or empty" | nindent 4 }}
{{- end }}
