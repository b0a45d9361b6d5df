{{- /* What the pods of nodes and hooks share. All configuration is in the pod itself, so that a
container restarts with that of its own revision. */ -}}

{{- /* The size and class of each of a node's persistent volumes, as a JSON object. */ -}}
{{- define "ottla.claims" -}}
{{- $claims := dict "data" .Values.storage -}}
{{- if (.Values.storage.journal).size -}}
  {{- $_ := set $claims "journal" .Values.storage.journal -}}
{{- end -}}
{{- toJson $claims -}}
{{- end -}}

{{- /* The options that are the same on every node, as a JSON object of strings. */ -}}
{{- define "ottla.commonOptions" -}}
{{- $host := .Values.listenHost -}}
{{- $all := dict "cluster_id" .Values.clusterId "log_format" "json" "listen" (print $host ":7401") "http_listen" (print $host ":7501") -}}
{{- if .Values.kafka -}}
  {{- $_ := set $all "kafka_listen" (print $host ":9092") -}}
{{- end -}}
{{- if (.Values.storage.journal).size -}}
  {{- $_ := set $all "journal_dir" "/var/lib/ottla-journal" -}}
{{- end -}}
{{- with .Values.security -}}
  {{- if include "ottla.certificates" $ -}}
    {{- $_ := merge $all (dict "tls" .tls "access_control" .accessControl) -}}
    {{- range $option, $file := dict "tls_ca" "ca.crt" "tls_certificate" "tls.crt" "tls_key" "tls.key" -}}
      {{- $_ := set $all $option (print "/etc/ottla/certs/" $file) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- /* Both are explicit choices of the user. */ -}}
{{- if or (not (include "ottla.certificates" .)) (ne (include "ottla.accessControl" .) "on") -}}
  {{- $_ := set $all "allow_unauthenticated" "true" -}}
{{- end -}}
{{- mergeOverwrite $all (include "ottla.options" . | fromJson) | toJson -}}
{{- end -}}

{{- /* A node's id is its pod's ordinal. */ -}}
{{- define "ottla.env" -}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: OTTLA_NODE_ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
- name: OTTLA_REVISION
  valueFrom: {fieldRef: {fieldPath: "metadata.annotations['ottla/revision']"}}
- name: OTTLA_ADVERTISE
  value: {{ include "ottla.address" (dict "root" . "id" "$(OTTLA_NODE_ID)") }}
- name: OTTLA_VOTERS
  value: {{ include "ottla.voters" . }}
- name: OTTLA_BOOTSTRAP
  value: {{ include "ottla.bootstrap" . }}
{{- with .Values.rackFromLabel }}
- name: OTTLA_RACK
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
{{- end }}
{{- $external := include "ottla.external" . | fromJson }}
{{- if $external.useHostIP }}
- name: HOST_IP
  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
{{- $host := hasPrefix "[" .Values.listenHost | ternary "[$(HOST_IP)]" "$(HOST_IP)" }}
{{- range $external.ports }}
- name: OTTLA_LISTENERS_EXTERNAL_{{ upper .prefix }}ADVERTISE
  value: "{{ $host }}:{{ div .base 10 }}$(OTTLA_NODE_ID)"
{{- end }}
{{- else if $external }}
- name: OTTLA_CONFIG
  value: /etc/ottla/external-addresses/$(OTTLA_NODE_ID).toml
{{- end }}
{{- /* Used only if remote_storage_credentials is unset. */}}
{{- with $secret := (.Values.bucket).credentialsSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}}}
{{- end }}
{{- end }}
{{- /* The kubelet expands $(NAME) and $$. */}}
{{- range $name, $value := include "ottla.commonOptions" . | fromJson }}
- {name: OTTLA_{{ upper $name }}, value: {{ replace "$" "$$" $value | quote }}}
{{- end }}
{{- end -}}

{{- define "ottla.podAnnotations" -}}
{{- $addresses := (include "ottla.external" . | fromJson).annotations | default dict -}}
{{- merge $addresses (.Values.podAnnotations | default dict) | toYaml -}}
{{- end -}}

{{- define "ottla.securityContext" -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
securityContext:
  {{- mergeOverwrite $context (.Values.securityContext | default dict) | toYaml | nindent 2 }}
{{- end -}}

{{- define "ottla.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end -}}

{{- /* Ends with the list of mounts, which the caller may extend. */ -}}
{{- define "ottla.container" -}}
{{- $env := include "ottla.env" . -}}
{{ include "ottla.image" . }}
env:
  {{- $env | nindent 2 }}
  {{- range $extra := .Values.extraEnv }}
  {{- range fromYamlArray $env }}
  {{- if eq .name $extra.name }}
  {{- fail (printf "extraEnv: other values already set %s" .name) }}
  {{- end }}
  {{- end }}
  - {{ toJson $extra }}
  {{- end }}
{{ include "ottla.securityContext" . }}
volumeMounts:
  - {name: data, mountPath: /var/lib/ottla}
  {{- if (.Values.storage.journal).size }}
  - {name: journal, mountPath: /var/lib/ottla-journal}
  {{- end }}
  {{- if include "ottla.certificates" . }}
  - {name: certificates, mountPath: /etc/ottla/certs, readOnly: true}
  {{- end }}
  {{- if (.Values.bucket).credentialsSecret }}
  - {name: bucket-secret, mountPath: /etc/ottla/bucket-secret, readOnly: true}
  {{- end }}
  {{- if (.Values.bucket).keysSecret }}
  - {name: bucket, mountPath: /etc/ottla/bucket, readOnly: true}
  {{- end }}
  {{- range $name, $_ := (include "ottla.external" . | fromJson).volumes }}
  - {name: {{ $name }}, mountPath: /etc/ottla/{{ $name }}, readOnly: true}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}

{{- define "ottla.passwordMount" -}}
{{- if include "ottla.passwordSecret" . -}}
- {name: password, mountPath: /etc/ottla/superuser, readOnly: true}
{{- end -}}
{{- end -}}

{{- /* All volumes but the claims. */ -}}
{{- define "ottla.volumes" -}}
{{- with include "ottla.certificates" . }}
- name: certificates
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- with include "ottla.passwordSecret" $ }}
- name: password
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}
{{- with (.Values.bucket).credentialsSecret }}
- name: bucket-secret
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- with (.Values.bucket).keysSecret }}
- name: bucket
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- range $name, $source := (include "ottla.external" . | fromJson).volumes }}
- name: {{ $name }}
  {{- toYaml $source | nindent 2 }}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end -}}

{{- define "ottla.podSpec" -}}
automountServiceAccountToken: false
# Their variables would start with OTTLA_ too.
enableServiceLinks: false
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.omitIds }}
{{- $_ := merge $context (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
securityContext:
  {{- mergeOverwrite $context (.Values.podSecurityContext | default dict) | toYaml | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}
