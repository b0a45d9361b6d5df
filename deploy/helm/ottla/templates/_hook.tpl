{{- /* The pods of hooks, and the conditions that select them. */ -}}

{{- /* Argo CD runs `helm template` without `lookup`, but with the kinds of its cluster. */ -}}
{{- define "ottla.isArgoCD" -}}
{{- $hooks := dig "hooks" "auto" (.Values.argoCD | default dict) | toString -}}
{{- $isDetected := and (eq $hooks "auto") (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") -}}
{{- if and (or $isDetected (eq $hooks "true")) (not (include "ottla.live" . | fromJson)) }}true{{ end -}}
{{- end -}}

{{- /* Whether this release is a step of a runbook, which must not wait for the cluster. */ -}}
{{- define "ottla.isRepair" -}}
{{- $live := include "ottla.live" . | fromJson -}}
{{- $isOnDelete := eq (.Values.updateStrategy | default "") "OnDelete" -}}
{{- $hasOrphans := and $live.replicas (not $live.claim) -}}
{{- $hasBrokenPods := lt (int $live.ready) (int $live.replicas) -}}
{{- if or .Values.pausedNodes (and .Release.IsUpgrade (or $live.hasPausedNodes $hasOrphans (and $isOnDelete $hasBrokenPods))) }}true{{ end -}}
{{- end -}}

{{- define "ottla.founds" -}}
{{- $value := .Values.foundCluster -}}
{{- if and $value (or (kindIs "bool" $value) (le (dateInZone "2006-01-02" now "UTC") $value)) }}true{{ end -}}
{{- end -}}

{{- define "ottla.hasDeclarations" -}}
{{- if or (.Values.apply).files (.Values.apply).configMap }}true{{ end -}}
{{- end -}}

{{- define "ottla.waitSeconds" -}}
{{- (.Values.hooks).waitSeconds | default 240 | int -}}
{{- end -}}

{{- /* The command that waits for the cluster, as JSON. A new cluster needs all its nodes first, or
its topics would get fewer replicas. An older one may need the declarations to become healthy. */ -}}
{{- define "ottla.waitArgs" -}}
{{- $args := list "cluster" "restart-check" "--after" "--wait" -}}
{{- if and (include "ottla.founds" .) (include "ottla.hasDeclarations" .) -}}
  {{- $args = list "cluster" "health" "--watch" "--exit-when-healthy" -}}
{{- end -}}
{{- concat $args (list (printf "--bootstrap=%s:7401" (include "ottla.service" .)) (printf "--timeout=%ss" (include "ottla.waitSeconds" .))) | toJson -}}
{{- end -}}

{{- /* A hook's pod up to the start of its spec.

  root, name, events
  annotations  optional
  waitSeconds  optional; extends the deadline */ -}}
{{- define "ottla.hookHeader" -}}
{{- $hook := . -}}
{{- with .root }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "ottla.name" . }}-{{ $hook.name }}
  labels:
    # Not the nodes' name, which Services and the disruption budget select.
    app.kubernetes.io/name: ottla-check
    app.kubernetes.io/instance: {{ .Release.Name }}
    apps.kubernetes.io/pod-index: "1"
    {{- with merge dict ((.Values.hooks).podLabels | default dict) (.Values.podLabels | default dict) }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    helm.sh/hook: {{ $hook.events }}
    {{- /* The logs of these two are read afterwards. */}}
    helm.sh/hook-delete-policy: before-hook-creation{{ if not (has $hook.name (list "test" "apply")) }},hook-succeeded{{ end }}
    {{- merge (dict "helm.sh/hook-output-log-policy" "hook-failed") ($hook.annotations | default dict) ((.Values.hooks).podAnnotations | default dict) (include "ottla.podAnnotations" . | fromYaml) | toYaml | nindent 4 }}
spec:
  restartPolicy: Never
  # Ends the wait for an image or a Secret that does not exist.
  activeDeadlineSeconds: {{ (.Values.hooks).timeoutSeconds | default 120 | add $hook.waitSeconds }}
  terminationGracePeriodSeconds: 1
{{- end }}
{{- end -}}

{{- define "ottla.hookContainer" -}}
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "cpu" "1" "memory" "512Mi") -}}
resources: {{ (.Values.hooks).resources | default $resources | toJson }}
# Argo CD shows this message as the reason of a failed sync.
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{- /* A hook that runs `ottla` with a node's configuration. It takes the arguments of
ottla.hookHeader, `args`, and optionally `initArgs`, `volumes` and `mounts`. */ -}}
{{- define "ottla.hook" -}}
{{- $hook := . -}}
{{- include "ottla.hookHeader" . }}
{{- with .root }}
  {{- include "ottla.podSpec" . | nindent 2 }}
  {{- $account := include "ottla.serviceAccount" . }}
  {{- /* The chart's own account may not exist yet. */}}
  {{- if and $account (or (not .Values.serviceAccount.create) (ne $hook.name "check") (lookup "v1" "ServiceAccount" .Release.Namespace $account)) }}
  serviceAccountName: {{ quote $account }}
  {{- end }}
  volumes:
    {{- range $name, $_ := include "ottla.claims" . | fromJson }}
    - {name: {{ $name }}, emptyDir: {}}
    {{- end }}
    {{- range $hook.volumes }}
    - {{ toJson . }}
    {{- end }}
    {{- include "ottla.volumes" . | trim | nindent 4 }}
  {{- if $hook.initArgs }}
  initContainers:
    - name: wait
      args: {{ toJson $hook.initArgs }}
      {{- include "ottla.hookContainer" . | nindent 6 }}
      {{- include "ottla.container" . | nindent 6 }}
  {{- end }}
  containers:
    - name: check
      args: {{ toJson $hook.args }}
      {{- include "ottla.hookContainer" . | nindent 6 }}
      {{- include "ottla.container" . | nindent 6 }}
        {{ include "ottla.passwordMount" . }}
        {{- range $hook.mounts }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- end -}}

{{- /* A pod that waits for the cluster. Helm does not print the log of an init container. */ -}}
{{- define "ottla.waitHook" -}}
{{- $hook := dict "events" "post-install,post-upgrade" "annotations" (dict "helm.sh/hook-weight" .weight) -}}
{{- $wait := dict "args" (include "ottla.waitArgs" .root | fromJsonArray) "waitSeconds" (include "ottla.waitSeconds" .root) -}}
{{- include "ottla.hook" (merge . $hook $wait) -}}
{{- end -}}
