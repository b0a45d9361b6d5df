{{- if lt (int .Values.replicas) (int .Values.voters) }}
{{- fail (printf "replicas (%v) must not be fewer than voters (%v)" .Values.replicas .Values.voters) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "ottla.name" . }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
  annotations:
    # Argo CD spares every claim while its StatefulSet exists.
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  serviceName: {{ include "ottla.name" . }}-nodes
  replicas: {{ int .Values.replicas }}
  # Node ids begin with 1.
  ordinals: {start: 1}
  # No voter is ready until a majority runs. The price is that a rollout waits only for pods with
  # higher ordinals.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ .Values.updateStrategy | default "RollingUpdate" }}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ottla.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        {{- /* Pods have no owner while the StatefulSet is being replaced. */}}
        {{- $own := dict "ottla/revision" (include "ottla.revision" .) "argocd.argoproj.io/sync-options" "Prune=false" }}
        {{- merge $own (include "ottla.podAnnotations" . | fromYaml) | toYaml | nindent 8 }}
    {{- include "ottla.nodeSpec" . | nindent 4 }}
  volumeClaimTemplates:
    {{- range $name, $claim := include "ottla.claims" . | fromJson }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ $name }}
        labels:
          {{- include "ottla.selector" $ | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $claim.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ $claim.size }}}
    {{- end }}
