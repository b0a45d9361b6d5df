{{- /* Records that the cluster exists, in a ConfigMap that overrides foundCluster. As a hook, it
survives rollbacks, pruning and uninstalls. It must not appear before the voters have formatted. */ -}}

{{- $name := print (include "ottla.name" .) "-founded" -}}
{{- $live := include "ottla.live" . | fromJson -}}
{{- $founds := and (include "ottla.founds" .) (not (include "ottla.isRepair" .)) -}}
{{- $events := "" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace $name -}}
  {{- $hasClaims := false -}}
  {{- if and $founds .Release.IsInstall -}}
    {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
      {{- $hasClaims = or $hasClaims (trimPrefix (printf "data-%s-" (include "ottla.name" $)) .metadata.name | atoi) -}}
    {{- end -}}
    {{- if not $hasClaims -}}
      {{- fail (printf "this cluster was founded before, and its volume claims are missing. Restore them, or allow an empty cluster with `kubectl -n %s delete configmap %s`" .Release.Namespace $name) -}}
    {{- end -}}
  {{- end -}}
{{- else if $live.ready -}}
  {{- $events = "pre-install,pre-upgrade" -}}
{{- else if and $founds $live -}}
  {{- $events = "post-install,post-upgrade" -}}
  {{- include "ottla.waitHook" (dict "root" . "name" "found-wait" "weight" "0") -}}
{{- else if and $founds (include "ottla.isArgoCD" .) -}}
  {{- /* Argo CD runs these as PostSync, once the StatefulSet is healthy. */ -}}
  {{- $events = "post-install,post-upgrade" -}}
{{- end -}}
{{- with $events }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "ottla.selector" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-weight: "1"
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
data:
  OTTLA_FORMAT_JOIN: "true"
{{- end }}
