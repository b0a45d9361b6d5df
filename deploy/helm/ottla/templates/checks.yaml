{{- /* Rejects unsafe changes: here if Kubernetes knows enough, and otherwise in a hook that has the
new image and configuration. `helm template` gets none of these, which kubectl would apply as pods. */ -}}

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

  {{- /* Tied to one revision or one change, because --reuse-values and Git would keep a flag forever. */ -}}
  {{- $change := list $revision $restarts (int .Values.replicas) | toJson | sha256sum | trunc 10 | print "change-" -}}
  {{- if and (ne (int .Values.skipChecks) .Release.Revision) (ne (toString .Values.skipChecks) $change) -}}
    {{- $howToSkip := print "To override the checks once, add --set skipChecks=%d, or commit `skipChecks: " $change "`" -}}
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
        {{- fail (printf "the StatefulSet has storage.size %s and storage.className %q, which Kubernetes cannot change: follow docs/operate/kubernetes.md#enlarge-the-volumes" $size $class) -}}
      {{- end -}}
      {{- $journal := (include "ottla.claims" $ | fromJson).journal | default dict -}}
      {{- $size = dig "journalClaim" "resources" "requests" "storage" "0" $live -}}
      {{- $class = dig "journalClaim" "storageClassName" "" $live -}}
      {{- if or (ne (include "ottla.bytes" $size) (include "ottla.bytes" ($journal.size | default "0"))) (ne $class ($journal.className | default "")) -}}
        {{- fail "Kubernetes cannot change storage.journal in a StatefulSet: follow docs/operate/kubernetes.md#add-journal-volumes" -}}
      {{- end -}}
    {{- end -}}
    {{- /* A failed hook uses up its revision. */ -}}
    {{- $hint := print "Nothing was changed. If this change repairs a pod, see docs/operate/kubernetes.md#repair-a-pod. " (printf $howToSkip (add1 .Release.Revision)) -}}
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
  {{- $hint := printf "--hint=No pod was changed, but Helm rejects upgrades until you run `kubectl -n %s delete secret -l owner=helm,name=%s,status=pending-rollback`. To repair a pod, see docs/operate/kubernetes.md#repair-a-pod. To accept an outage, add --no-hooks." .Release.Namespace .Release.Name -}}
  {{- $args := concat $check (list (print "--service=" (include "ottla.name" .) ":7401") $hint) -}}
  {{- include "ottla.hook" (dict "root" . "name" "check-rollback" "events" "pre-rollback" "args" $args) -}}
  {{- include "ottla.hook" (dict "root" . "name" "test" "events" "test" "args" (list "cluster" "check" (print "--bootstrap=" $service))) -}}
{{- end -}}
