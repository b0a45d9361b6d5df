{{- /* Rejects unsafe changes: here if Kubernetes knows enough, and otherwise in a hook that has the
new image and configuration. `helm template` gets no hooks, which kubectl would apply as pods. */ -}}

{{- define "ottla.hook" -}}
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
    # `helm test --logs` needs its pod afterwards.
    helm.sh/hook-delete-policy: before-hook-creation{{ if ne $hook.events "test" }},hook-succeeded{{ end }}
    {{- merge (dict "helm.sh/hook-output-log-policy" "hook-failed") ((.Values.hooks).podAnnotations | default dict) (include "ottla.podAnnotations" . | fromYaml) | toYaml | nindent 4 }}
spec:
  restartPolicy: Never
  # Ends the wait for an image or a Secret that does not exist.
  activeDeadlineSeconds: {{ (.Values.hooks).timeoutSeconds | default 120 | int }}
  terminationGracePeriodSeconds: 1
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
    {{- include "ottla.volumes" . | trim | nindent 4 }}
  containers:
    - name: check
      args: {{ toJson $hook.args }}
      {{- include "ottla.container" . | nindent 6 }}
        {{ include "ottla.passwordMount" . }}
      {{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "cpu" "1" "memory" "512Mi") }}
      resources: {{ (.Values.hooks).resources | default $resources | toJson }}
{{- end }}
{{- end -}}

{{- if regexMatch `^v?0\.[0-3]\.` (.Values.image.tag | default "") -}}
  {{- fail (printf "image.tag is %s, but this chart needs Ottla 0.4 or newer: change both in one upgrade" .Values.image.tag) -}}
{{- end -}}
{{- $live := include "ottla.live" . | fromJson -}}
{{- if $live -}}
  {{- $service := print (include "ottla.service" .) ":7401" -}}
  {{- $revision := print "--to-revision=" (include "ottla.revision" .) -}}
  {{- $restarts := eq (.Values.updateStrategy | default "") "OnDelete" | ternary "--no-restarts" $revision -}}
  {{- $check := list "node" "check-rollout" (print "--replicas=" (int .Values.replicas)) $restarts -}}
  {{- /* An unknown flag is an error. An unknown variable is one only if it resembles an option, as
  those of listeners all do. */ -}}
  {{- range $name, $value := include "ottla.options" . | fromJson -}}
    {{- if and $value (not (hasPrefix "listeners_" $name)) -}}
      {{- $check = append $check (printf "--set=%s=$(OTTLA_%s)" $name (upper $name)) -}}
    {{- end -}}
  {{- end -}}

  {{- /* Tied to one revision, because --reuse-values would keep a flag forever. */ -}}
  {{- if ne (int .Values.skipChecks) .Release.Revision -}}
    {{- $howToSkip := "To override the checks once, add --set skipChecks=%d" -}}
    {{- $override := printf $howToSkip .Release.Revision -}}
    {{- if not $live.claim -}}
      {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
        {{- $id := trimPrefix (printf "data-%s-" (include "ottla.name" $)) .metadata.name | atoi -}}
        {{- if and (not $live.ready) (gt $id (int $.Values.replicas)) -}}
          {{- fail (printf "the claim %s may have replicas: raise replicas to %d, or delete the claim if that node was removed. %s" .metadata.name $id $override) -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
    {{- if and $live.clusterIds (not (has .Values.clusterId $live.clusterIds)) -}}
      {{- fail (printf "clusterId must stay %q: the volumes store it, and no node would start. %s" (first $live.clusterIds) $override) -}}
    {{- end -}}
    {{- if and $live.voters (not (has (int .Values.voters | toString) $live.voters)) -}}
      {{- fail (printf "voters must stay %s: change the quorum with `ottla cluster add` and `ottla cluster remove`. %s" (first $live.voters) $override) -}}
    {{- end -}}
    {{- /* The pod that is being replaced would get this change too, together with the last one. */ -}}
    {{- if and $live.isRollingOut $live.claim (not $live.isStuck) (eq $restarts $revision) (ne $live.revision (include "ottla.revision" .)) -}}
      {{- fail (printf "a pod is being replaced: wait for `kubectl -n %s rollout status statefulset/%s`, or for a minute if it is stuck. %s" .Release.Namespace (include "ottla.name" .) $override) -}}
    {{- end -}}
    {{- with $live.claim -}}
      {{- $size := .resources.requests.storage -}}
      {{- $class := .storageClassName | default "" -}}
      {{- if or (ne (include "ottla.bytes" $size) (include "ottla.bytes" $.Values.storage.size)) (ne $class $.Values.storage.className) -}}
        {{- fail (printf "the StatefulSet has storage.size %s and storage.className %q, which Kubernetes cannot change: follow docs/kubernetes.md#enlarge-the-volumes" $size $class) -}}
      {{- end -}}
      {{- $journal := (include "ottla.claims" $ | fromJson).journal | default dict -}}
      {{- $size = dig "journalClaim" "resources" "requests" "storage" "0" $live -}}
      {{- $class = dig "journalClaim" "storageClassName" "" $live -}}
      {{- if or (ne (include "ottla.bytes" $size) (include "ottla.bytes" ($journal.size | default "0"))) (ne $class ($journal.className | default "")) -}}
        {{- fail "Kubernetes cannot change storage.journal in a StatefulSet: follow docs/kubernetes.md#add-journal-volumes" -}}
      {{- end -}}
    {{- end -}}
    {{- /* A failed hook uses up its revision. */ -}}
    {{- $hint := print "Nothing was changed. If this change repairs a pod, see docs/kubernetes.md#repair-a-pod. " (printf $howToSkip (add1 .Release.Revision)) -}}
    {{- $args := append $check (print "--hint=" (.Release.IsInstall | ternary "Run `helm uninstall` before you install again." $hint)) -}}
    {{- if $live.isRollingOut -}}
      {{- $args = append $args "--repair" -}}
    {{- end -}}
    {{- /* A re-created StatefulSet lacks the annotation of `kubectl rollout restart`, and replaces every pod. */ -}}
    {{- if and $live.wasRestarted (not $live.claim) -}}
      {{- $args = without $args $revision -}}
    {{- end -}}
    {{- /* Otherwise the cluster must respond. */ -}}
    {{- if and (not $live.ready) (ge (int .Values.replicas) (int $live.replicas)) -}}
      {{- $args = append $args (print "--service=" $service) -}}
    {{- end -}}
    {{- include "ottla.hook" (dict "root" . "name" "check" "events" "pre-install,pre-upgrade" "args" $args) -}}
  {{- end -}}

  {{- /* A rollback runs the hook that was stored with its target, so this one must not depend on $live. */ -}}
  {{- $hint := printf "--hint=No pod was changed, but Helm rejects upgrades until you run `kubectl -n %s delete secret -l owner=helm,name=%s,status=pending-rollback`. To repair a pod, see docs/kubernetes.md#repair-a-pod. To accept an outage, add --no-hooks." .Release.Namespace .Release.Name -}}
  {{- $args := concat $check (list (print "--service=" (include "ottla.name" .) ":7401") $hint) -}}
  {{- include "ottla.hook" (dict "root" . "name" "check-rollback" "events" "pre-rollback" "args" $args) -}}
  {{- include "ottla.hook" (dict "root" . "name" "test" "events" "test" "args" (list "cluster" "check" (print "--bootstrap=" $service))) -}}
{{- end -}}
