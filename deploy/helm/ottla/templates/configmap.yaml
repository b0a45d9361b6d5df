{{- $name := include "ottla.name" . -}}
# Only the init container reads this, so a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-startup
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
data:
  OTTLA_FORMAT_JOIN: {{ not (include "ottla.founds" .) | quote }}
  OTTLA_PAUSED_NODES: {{ join "," .Values.pausedNodes | quote }}
{{- /* Pods of chart 0.3 need their ConfigMaps, unchanged, until the last of them is replaced. */}}
{{- if (include "ottla.live" . | fromJson).hasOldPods }}
{{- range list $name (print $name "-external") }}
{{- with lookup "v1" "ConfigMap" $.Release.Namespace . }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .metadata.name }}
  labels:
    {{- include "ottla.labels" $ | nindent 4 }}
data: {{ toJson .data }}
{{- end }}
{{- end }}
{{- end }}
