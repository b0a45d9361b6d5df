{{- /* Creates the certificates and the password before anything mounts them, and stops the upgrade of
an open cluster. The Secrets belong to no release, so they outlast it, like the volumes. */ -}}

{{- if include "ottla.generatesSecrets" . }}
{{- if regexMatch `^v?0\.[45]\b` (.Values.image.tag | default "") }}
  {{- fail (printf "image.tag is %s, which cannot generate certificates: set security.certificates, or security.enabled=false for an open cluster" .Values.image.tag) }}
{{- end }}
{{- $prefix := include "ottla.name" . }}
{{- $name := print $prefix "-secrets" }}
{{- $events := "pre-install,pre-upgrade" }}
{{- $annotations := dict "helm.sh/hook" $events "helm.sh/hook-weight" "-2" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "labels" (include "ottla.selector" . | fromYaml) "annotations" $annotations | toJson }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $prefix }}-admin, {{ $prefix }}-ca, {{ $prefix }}-metrics, {{ $prefix }}-tls]
    verbs: [get, update]
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $prefix }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}

{{- $qualified := print $prefix "." .Release.Namespace }}
{{- $nodes := printf "*.%s-nodes.%s.svc.%s" $prefix .Release.Namespace .Values.clusterDomain }}
{{- $hosts := list $nodes $prefix $qualified (print $qualified ".svc") (include "ottla.service" .) }}
{{- if not (.Values.external).certificates }}
  {{- range (include "ottla.external" . | fromJson).pods }}
    {{- $hosts = trimAll "[]" .host | append $hosts }}
  {{- end }}
{{- end }}
{{- $args := list "certs" "kubernetes" $prefix (print "--host=" (compact $hosts | uniq | join ",")) }}
{{- if and (include "ottla.metricsCertificate" .) (not .Values.monitoring.clientCertificate) }}
  {{- $args = append $args (print "--metrics-user=" (.Values.monitoring.user | default "prometheus")) }}
{{- end }}
{{- if or (eq (include "ottla.tls" .) "require") (eq (include "ottla.accessControl" .) "on") }}
  {{- $args = append $args "--require-tls" }}
{{- end }}
{{- include "ottla.hookHeader" (dict "root" . "name" "secrets" "events" $events "annotations" (dict "helm.sh/hook-weight" "-1")) }}
  serviceAccountName: {{ $name }}
  {{- set (include "ottla.podSpec" . | fromYaml) "automountServiceAccountToken" true | toYaml | nindent 2 }}
  containers:
    - name: check
      args: {{ toJson $args }}
      {{- include "ottla.image" . | nindent 6 }}
      {{- include "ottla.securityContext" . | nindent 6 }}
      {{- include "ottla.hookContainer" . | nindent 6 }}
{{- end }}
