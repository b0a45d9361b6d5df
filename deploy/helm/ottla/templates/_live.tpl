{{- /* What is installed, as JSON; {} if Helm only renders.

  clusterIds, voters  the values that any pod has
  replicas, ready     the highest ordinal, and the number of ready pods
  claim               the spec of the volume claim template
  hasOldPods          whether a pod reads its options from a ConfigMap, as in chart 0.3
  hasPausedNodes      whether the installed revision pauses a node
  revision            that of the pod template
  isRollingOut        whether Kubernetes is replacing a pod, or still has to
  isStuck             whether a pod has failed, or has not been ready for a minute
  wasRestarted        whether a pod comes from `kubectl rollout restart` */ -}}
{{- define "ottla.live" -}}
{{- $live := dict -}}
{{- $name := include "ottla.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- with lookup "v1" "Pod" $namespace "" -}}
  {{- $live = dict "clusterIds" list "voters" list "replicas" 0 "ready" 0 -}}
  {{- $startup := lookup "v1" "ConfigMap" $namespace (print $name "-startup") -}}
  {{- $_ := set $live "hasPausedNodes" (ne (dig "data" "OTTLA_PAUSED_NODES" "" $startup) "") -}}
  {{- $specs := list -}}
  {{- range .items -}}
    {{- if eq (.spec.subdomain | default "") (print $name "-nodes") -}}
      {{- $specs = append $specs .spec -}}
      {{- $_ := set $live "replicas" (splitList "-" .metadata.name | last | atoi | max $live.replicas) -}}
      {{- if dig "annotations" "kubectl.kubernetes.io/restartedAt" "" .metadata -}}
        {{- $_ := set $live "wasRestarted" true -}}
      {{- end -}}
      {{- $ready := dict "status" "False" "lastTransitionTime" .metadata.creationTimestamp -}}
      {{- range .status.conditions -}}
        {{- $ready = eq .type "Ready" | ternary . $ready -}}
      {{- end -}}
      {{- if ne $ready.status "True" -}}
        {{- $isDeleted := .metadata.deletionTimestamp -}}
        {{- $isStuck := (toDate "2006-01-02T15:04:05Z07:00" $ready.lastTransitionTime).Before (dateModify "-1m" now) -}}
        {{- range concat (.status.initContainerStatuses | default list) (.status.containerStatuses | default list) -}}
          {{- $isStuck = or $isStuck (regexMatch "BackOff|Err" (dig "state" "waiting" "reason" "" .)) (and (not $isDeleted) (gt (int .restartCount) 0)) -}}
        {{- end -}}
        {{- $_ := set $live "isStuck" (or $live.isStuck $isStuck) -}}
      {{- else if .metadata.deletionTimestamp -}}
        {{- $_ := set $live "isRollingOut" true -}}
      {{- else -}}
        {{- $_ := set $live "ready" (add1 $live.ready) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- with lookup "apps/v1" "StatefulSet" $namespace $name -}}
    {{- $specs = append $specs .spec.template.spec -}}
    {{- $_ := set $live "replicas" .spec.replicas -}}
    {{- $_ = set $live "claim" (first .spec.volumeClaimTemplates).spec -}}
    {{- range rest .spec.volumeClaimTemplates -}}
      {{- $_ = set $live "journalClaim" .spec -}}
    {{- end -}}
    {{- $_ = set $live "revision" (dig "annotations" "ottla/revision" "" .spec.template.metadata) -}}
    {{- $isUpdated := and (eq (int .status.observedGeneration) (int .metadata.generation)) (ge (int .status.updatedReplicas) (int .status.replicas)) -}}
    {{- if and (not $isUpdated) (eq .spec.updateStrategy.type "RollingUpdate") -}}
      {{- $_ = set $live "isRollingOut" true -}}
    {{- end -}}
  {{- end -}}
  {{- range $specs -}}
    {{- range .containers -}}
      {{- $env := dict -}}
      {{- if and (eq .name "ottla") (has (dict "configMapRef" (dict "name" $name)) (.envFrom | default list)) -}}
        {{- $_ := set $live "hasOldPods" true -}}
        {{- $env = (lookup "v1" "ConfigMap" $namespace $name).data | default dict -}}
      {{- end -}}
      {{- range .env -}}
        {{- $_ := set $env .name .value -}}
      {{- end -}}
      {{- with $env.OTTLA_CLUSTER_ID -}}
        {{- $_ := set $live "clusterIds" (append $live.clusterIds .) -}}
      {{- end -}}
      {{- with $env.OTTLA_VOTERS -}}
        {{- $_ := set $live "voters" (splitList "," . | len | toString | append $live.voters) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $live -}}
{{- end -}}

{{- /* A quantity in bytes. Kubernetes stores 1024Gi as 1Ti. */ -}}
{{- define "ottla.bytes" -}}
{{- $unit := regexFind "[kKMGTP]i?$" . -}}
{{- $bytes := trimSuffix $unit . | float64 -}}
{{- range until (get (dict "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (trunc 1 $unit | upper) | default 0) -}}
  {{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) -}}
{{- end -}}
{{- /* A fraction of a byte makes it count in thousandths. */ -}}
{{- hasSuffix "m" . | ternary (divf (trimSuffix "m" . | float64) 1000) $bytes | int64 -}}
{{- end -}}
