{{- /* Names, addresses and options. Templates must accept the absence of any value that an earlier
chart lacked, because `helm upgrade --reuse-values` ignores a newer values.yaml. */ -}}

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

{{- /* Whether a hook generates the Secrets. */ -}}
{{- define "ottla.generatesSecrets" -}}
{{- if and (dig "enabled" true .Values.security) (not .Values.security.certificates) }}true{{ end -}}
{{- end -}}

{{- /* The name of the Secret with the nodes' certificate, if there is one. */ -}}
{{- define "ottla.certificates" -}}
{{- if include "ottla.generatesSecrets" . -}}
  {{- include "ottla.name" . }}-tls
{{- else if dig "enabled" true .Values.security -}}
  {{- .Values.security.certificates -}}
{{- else if .Values.security.certificates -}}
  {{- fail "security.enabled=false conflicts with security.certificates" -}}
{{- end -}}
{{- end -}}

{{- define "ottla.passwordSecret" -}}
{{- if include "ottla.generatesSecrets" . -}}
  {{- .Values.security.passwordSecret | default (print (include "ottla.name" .) "-admin") -}}
{{- else if .Values.security.certificates -}}
  {{- .Values.security.passwordSecret -}}
{{- end -}}
{{- end -}}

{{- /* The name of the Secret with the PodMonitor's certificate, if there is one. */ -}}
{{- define "ottla.metricsCertificate" -}}
{{- with .Values.monitoring -}}
  {{- if .clientCertificate -}}
    {{- .clientCertificate -}}
  {{- else if and .podMonitor (not .basicAuth) (include "ottla.generatesSecrets" $) -}}
    {{- include "ottla.name" $ }}-metrics
  {{- end -}}
{{- end -}}
{{- end -}}

{{- /* The effective value of the options tls and access_control. */ -}}
{{- define "ottla.tls" -}}
{{ get (.Values.options | default dict) "tls" | default (empty (include "ottla.certificates" .) | ternary "off" .Values.security.tls) }}
{{- end -}}

{{- define "ottla.accessControl" -}}
{{ get (.Values.options | default dict) "access_control" | default (empty (include "ottla.certificates" .) | ternary "off" .Values.security.accessControl) }}
{{- end -}}

{{- define "ottla.isImage04" -}}
{{- if regexMatch `^v?0\.4\b` (.Values.image.tag | default "") }}true{{ end -}}
{{- end -}}

{{- /* `options` and the options that other values imply, as a JSON object of strings. */ -}}
{{- define "ottla.options" -}}
{{- $options := dict -}}
{{- $external := include "ottla.external" . | fromJson -}}
{{- range $name, $value := $external.options -}}
  {{- $_ := set $options (print "listeners_external_" $name) $value -}}
{{- end -}}
{{- if .Values.rest -}}
  {{- $_ := set $options "rest_listen" (print .Values.listenHost ":7601") -}}
  {{- /* Without access control, the port accepts only the host names that it knows. */ -}}
  {{- $name := include "ottla.name" . -}}
  {{- $qualified := print $name "." .Release.Namespace -}}
  {{- $_ := set $options "console_hosts" (join "," (list $name $qualified (print $qualified ".svc") (include "ottla.service" .))) -}}
{{- end -}}
{{- /* Ottla 0.4 cannot read a directory, and the option would override credentials in extraEnv. */ -}}
{{- $usesVariables := include "ottla.isImage04" . -}}
{{- range .Values.extraEnv -}}
  {{- $usesVariables = or $usesVariables (has .name (list "AWS_SESSION_TOKEN" "OTTLA_REMOTE_STORAGE_CREDENTIALS")) -}}
{{- end -}}
{{- if and (.Values.bucket).credentialsSecret (not $usesVariables) -}}
  {{- $_ := set $options "remote_storage_credentials" "/etc/ottla/bucket-secret" -}}
{{- end -}}
{{- if (.Values.bucket).keysSecret -}}
  {{- $_ := set $options "remote_encryption_keys" "/etc/ottla/bucket/keys" -}}
{{- end -}}
{{- range $name, $value := .Values.options -}}
  {{- $isAddress := regexMatch "^(kafka_|listeners_.+_)advertise$" $name -}}
  {{- if or (eq $name "advertise") (and $isAddress (gt (int $.Values.replicas) 1)) -}}
    {{- fail (printf "options.%s would give every pod the same address; use external.type and external.host" $name) -}}
  {{- end -}}
  {{- if and $external (or (and (hasPrefix "listeners_" $name) (hasKey $options $name)) (regexMatch "^listeners_external_(kafka_)?(listen|advertise)$" $name)) -}}
    {{- fail (printf "options.%s conflicts with the values under `external`" $name) -}}
  {{- end -}}
  {{- $_ := set $options $name (include "ottla.text" (dict "name" (print "options." $name) "value" $value)) -}}
{{- end -}}
{{- with .Values.monitoring -}}
  {{- if and .clientCertificate .basicAuth -}}
    {{- fail "set only one of monitoring.clientCertificate and monitoring.basicAuth" -}}
  {{- end -}}
  {{- if or (include "ottla.metricsCertificate" $) .basicAuth -}}
    {{- if not (or (include "ottla.certificates" $) .serverCA) -}}
      {{- fail "monitoring.clientCertificate and monitoring.basicAuth need TLS: set security.enabled" -}}
    {{- end -}}
    {{- $users := append (get $options "metrics_users" | splitList ",") (.user | default "prometheus") -}}
    {{- $_ := set $options "metrics_users" ($users | compact | uniq | join ",") -}}
  {{- end -}}
{{- end -}}
{{- toJson $options -}}
{{- end -}}

{{- define "ottla.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default (empty (.Values.serviceAccount).create | ternary "" (include "ottla.name" .)) }}
{{- end -}}
