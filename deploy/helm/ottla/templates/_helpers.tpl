{{- /* Names, and what several objects have in common. */ -}}

{{- define "ottla.name" -}}
{{- if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "ottla.selector" -}}
app.kubernetes.io/name: ottla
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "ottla.labels" -}}
{{ include "ottla.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end -}}

{{- /* Where the node of an id is, in every namespace. $(POD_NAMESPACE) is filled in by the
kubelet: the manifests say the same in each. */ -}}
{{- define "ottla.address" -}}
{{ include "ottla.name" .root }}-{{ .id }}.{{ include "ottla.name" .root }}-nodes.$(POD_NAMESPACE).svc.{{ .root.Values.clusterDomain }}:7401
{{- end -}}

{{- define "ottla.voters" -}}
{{- $root := . -}}
{{- range $id := untilStep 1 (int (add .Values.voters 1)) 1 -}}
{{- if gt $id 1 }},{{ end }}{{ $id }}={{ include "ottla.address" (dict "root" $root "id" $id) }}
{{- end -}}
{{- end -}}

{{- define "ottla.bootstrap" -}}
{{- $root := . -}}
127.0.0.1:7401
{{- range $id := untilStep 1 (int (add .Values.voters 1)) 1 -}}
,{{ include "ottla.address" (dict "root" $root "id" $id) }}
{{- end -}}
{{- end -}}

{{- define "ottla.service" -}}
{{ include "ottla.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- /* `value` as the node parses it; `name` is for the error message. Helm reads the numbers of a
values file as floats, which would print as 1.34217728e+08. */ -}}
{{- define "ottla.text" -}}
{{- if kindIs "slice" .value -}}
  {{- $items := list -}}
  {{- range .value -}}
    {{- $items = append $items (include "ottla.text" (dict "name" $.name "value" .)) -}}
  {{- end -}}
  {{- join "," $items -}}
{{- else if kindIs "float64" .value -}}
  {{- if ge .value 9007199254740992.0 -}}
    {{- fail (printf "%s: Helm rounds integers of 2^53 or more; put the value in quotes" .name) -}}
  {{- end -}}
  {{- int64 .value -}}
{{- else -}}
  {{- .value -}}
{{- end -}}
{{- end -}}

{{- /* The effective value of the options tls and access_control. */ -}}
{{- define "ottla.tls" -}}
{{ get (.Values.options | default dict) "tls" | default (empty .Values.security.certificates | ternary "off" .Values.security.tls) }}
{{- end -}}

{{- define "ottla.accessControl" -}}
{{ get (.Values.options | default dict) "access_control" | default (empty .Values.security.certificates | ternary "off" .Values.security.accessControl) }}
{{- end -}}

{{- /* `options` and the options that other values imply, as a JSON object of strings. */ -}}
{{- define "ottla.options" -}}
{{- $options := dict -}}
{{- $external := include "ottla.external" . | fromJson -}}
{{- range $name, $value := $external.options -}}
  {{- $_ := set $options (print "listeners_external_" $name) $value -}}
{{- end -}}
{{- range $name, $value := .Values.options -}}
  {{- $isAddress := regexMatch "^(kafka_|listeners_.+_)advertise$" $name -}}
  {{- if or (eq $name "advertise") (and $isAddress (gt (int $.Values.replicas) 1)) -}}
    {{- fail (printf "options.%s would give every pod the same address; use external.type and external.host" $name) -}}
  {{- end -}}
  {{- if and $external (or (hasKey $options $name) (regexMatch "^listeners_external_(kafka_)?(listen|advertise)$" $name)) -}}
    {{- fail (printf "options.%s conflicts with the values under `external`" $name) -}}
  {{- end -}}
  {{- $_ := set $options $name (include "ottla.text" (dict "name" (print "options." $name) "value" $value)) -}}
{{- end -}}
{{- with .Values.monitoring -}}
  {{- if and .clientCertificate .basicAuth -}}
    {{- fail "set only one of monitoring.clientCertificate and monitoring.basicAuth" -}}
  {{- end -}}
  {{- if or .clientCertificate .basicAuth -}}
    {{- if not (or $.Values.security.certificates .serverCA) -}}
      {{- fail "monitoring.clientCertificate and monitoring.basicAuth need TLS: set security.certificates" -}}
    {{- end -}}
    {{- $users := append (get $options "metrics_users" | splitList ",") (.user | default "prometheus") -}}
    {{- $_ := set $options "metrics_users" ($users | compact | uniq | join ",") -}}
  {{- end -}}
{{- end -}}
{{- toJson $options -}}
{{- end -}}

{{- define "ottla.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{- /* What the node and its formatting are told. A node's id is its pod's ordinal. */ -}}
{{- define "ottla.env" -}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: OTTLA_NODE_ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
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
{{- end }}
{{- end -}}

{{- define "ottla.container" -}}
image: {{ include "ottla.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
env:
  {{- include "ottla.env" . | nindent 2 }}
envFrom:
  - configMapRef: {name: {{ include "ottla.name" . }}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /var/lib/ottla}
  {{- if .Values.security.certificates }}
  - {name: certificates, mountPath: /etc/ottla/certs, readOnly: true}
  {{- end }}
  {{- range $name, $_ := (include "ottla.external" . | fromJson).volumes }}
  - {name: {{ $name }}, mountPath: /etc/ottla/{{ $name }}, readOnly: true}
  {{- end }}
{{- end -}}
