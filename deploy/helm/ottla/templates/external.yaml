{{- $external := include "ottla.external" . | fromJson }}
{{- $values := .Values.external }}
{{- $name := include "ottla.name" . }}
{{- range $index, $pod := $external.pods }}
{{- $annotations := deepCopy ($values.annotations | default dict) }}
{{- if lt $index (len ($values.perPodAnnotations | default list)) }}
{{- range $key, $value := index $values.perPodAnnotations $index }}
{{- $_ := set $annotations $key $value }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ int .id }}-external
  labels:
    {{- include "ottla.labels" $ | nindent 4 }}
  {{- with $annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{- $text := include "ottla.text" (dict "name" $key "value" $value) }}
    {{- if and $external.useHostIP (contains "{host}" $text) }}
    {{- fail (printf "{host} in the annotation %s needs external.host or external.hosts" $key) }}
    {{- end }}
    {{ quote $key }}: {{ $text | replace "{id}" (int $pod.id | toString) | replace "{host}" $pod.host | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  externalTrafficPolicy: {{ $values.externalTrafficPolicy | default "Cluster" }}
  # A terminating pod still leads partitions while its preStop hook waits.
  publishNotReadyAddresses: true
  {{- with $values.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with $values.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "ottla.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ int .id }}
  ports:
    {{- range $external.ports }}
    - name: {{ .name }}
      port: {{ int .port }}
      targetPort: {{ .name }}-external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ get $pod.ports .name | int }}
      {{- end }}
    {{- end }}
{{- end }}
