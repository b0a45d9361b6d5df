{{- /* Annotates the volume claims in each sync, because Argo CD prunes claims that have no StatefulSet.
The claim templates of an installed release are immutable. Declaring the claims in the chart would
let a forced sync replace them. */ -}}

{{- if include "ottla.isArgoCD" . }}
{{- $name := print (include "ottla.name" .) "-keep-claims" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "ottla.selector" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels:
    {{- include "ottla.selector" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "ottla.selector" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}

{{- /* Kubernetes creates pods in ascending order, each after its claims. */}}
{{- $wait := list "kubectl" "wait" "--for=create" "--timeout=90s" (printf "pod/%s-%d" (include "ottla.name" .) (int .Values.replicas)) }}
{{- $selector := include "ottla.selector" . | replace ": " "=" | replace "\n" "," }}
{{- $annotate := list "kubectl" "annotate" "pvc" "--overwrite" (print "--selector=" $selector) "argocd.argoproj.io/sync-options=Prune=false,Delete=false" }}
{{- include "ottla.hookHeader" (dict "root" . "name" "keep-claims" "events" "post-install,post-upgrade" "annotations" (dict "argocd.argoproj.io/hook" "Sync")) }}
  serviceAccountName: {{ $name }}
  {{- set (include "ottla.podSpec" . | fromYaml) "automountServiceAccountToken" true | toYaml | nindent 2 }}
  {{- range $field, $command := dict "initContainers" $wait "containers" $annotate }}
  {{ $field }}:
    - name: {{ index $command 1 }}
      image: {{ ($.Values.argoCD).kubectlImage | default "registry.k8s.io/kubectl:v1.34.3" | quote }}
      command: {{ toJson $command }}
      {{- include "ottla.securityContext" $ | nindent 6 }}
      {{- include "ottla.hookContainer" $ | nindent 6 }}
  {{- end }}
{{- end }}
