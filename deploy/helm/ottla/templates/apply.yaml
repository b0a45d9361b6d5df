{{- /* Runs `ottla apply` after each install, upgrade or sync. */ -}}

{{- if include "ottla.hasDeclarations" . }}
{{- if include "ottla.isImage04" . }}
  {{- fail (printf "image.tag is %s, but `apply` needs Ottla 0.5 or newer" .Values.image.tag) }}
{{- end }}
{{- $values := .Values.apply }}
{{- $name := print (include "ottla.name" .) "-apply-files" }}
{{- $items := list }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
  annotations:
    # Argo CD does not sync if only a hook has changed.
    ottla/apply: {{ list $values.configMap $values.secret $values.allow | compact | toJson | quote }}
{{- with $values.files }}
data:
  {{- range $path, $text := . }}
  {{- if not (kindIs "string" $text) }}
    {{- fail (printf "apply.files.%s must be a file's contents. In a flag, escape the dots of its name: --set-file 'apply.files.shop\\.toml=shop.toml'" $path) }}
  {{- end }}
  {{- if regexMatch `^/|^secrets/|(^|/)\.` $path }}
    {{- fail (printf "apply.files: %s must be a relative path outside secrets/, and no part may start with a dot" $path) }}
  {{- end }}
  {{- /* A key cannot contain a slash. */}}
  {{- $key := printf "%s-%s" (sha256sum $path | trunc 8) (regexReplaceAll "[^A-Za-z0-9._-]" (base $path) "_") }}
  {{- $items = append $items (dict "key" $key "path" $path) }}
  {{ quote $key }}: {{ quote $text }}
  {{- end }}
{{- end }}

{{- $directory := "/etc/ottla/apply" }}
{{- $sources := list }}
{{- with $values.configMap }}
  {{- $sources = append $sources (dict "configMap" (dict "name" .)) }}
{{- end }}
{{- with $items }}
  {{- $sources = append $sources (dict "configMap" (dict "name" $name "items" .)) }}
{{- end }}
{{- $volumes := list (dict "name" "apply" "projected" (dict "sources" $sources)) }}
{{- $mounts := list (dict "name" "apply" "mountPath" $directory "readOnly" true) }}
{{- with $values.secret }}
  {{- $volumes = append $volumes (dict "name" "apply-secrets" "secret" (dict "secretName" . "defaultMode" 0440)) }}
  {{- $mounts = append $mounts (dict "name" "apply-secrets" "mountPath" (print $directory "/secrets") "readOnly" true) }}
{{- end }}
{{- $args := list "apply" $directory (printf "--bootstrap=%s:7401" (include "ottla.service" .)) "--timeout=60s" }}
{{- with $values.allow }}
  {{- $args = append $args (print "--allow=" (join "," .)) }}
{{- end }}
{{- $hook := dict "root" . "name" "apply" "events" "post-install,post-upgrade" "args" $args "volumes" $volumes "mounts" $mounts }}

{{- if not (include "ottla.isRepair" .) }}
  {{- if include "ottla.live" . | fromJson }}
    {{- include "ottla.waitHook" (dict "root" . "name" "apply-wait" "weight" "2") }}
    {{- $_ := set $hook "annotations" (dict "helm.sh/hook-weight" "3") }}
  {{- else }}
    {{- /* With PostSync or a weight, the sync would wait for a broken pod forever, and block its repair. */}}
    {{- $_ := set $hook "annotations" (dict "argocd.argoproj.io/hook" "Sync") }}
    {{- $_ = set $hook "initArgs" (include "ottla.waitArgs" . | fromJsonArray) }}
    {{- $_ = set $hook "waitSeconds" (include "ottla.waitSeconds" .) }}
  {{- end }}
  {{- include "ottla.hook" $hook }}
{{- end }}
{{- end }}
