{{- /* The values under `external`, validated and resolved, as JSON; {} without external access.

  ports      per protocol: name, prefix (of its options), containerPort, port, base
  pods       per pod: id, host, and ports (the advertised port by protocol)
  useHostIP  whether pods advertise the IP address of their Kubernetes node; `host` is then ""
  options    the listener's options, except the advertised addresses
  volumes    volume sources by name, mounted at /etc/ottla/NAME
  annotations  of the pods, with a configuration file for each node id */ -}}
{{- define "ottla.external" -}}
{{- $values := .Values.external | default dict -}}
{{- if $values.type -}}
  {{- $external := dict "type" $values.type "host" ($values.host | default "") "hosts" ($values.hosts | default list) -}}
  {{- $_ := set $external "useHostIP" (not (or $values.host $values.hosts)) -}}
  {{- $_ = set $external "options" dict -}}
  {{- $_ = set $external "volumes" dict -}}
  {{- $context := dict "root" . "values" $values "external" $external -}}
  {{- include "ottla.external.ports" $context -}}
  {{- include "ottla.external.pods" $context -}}
  {{- include "ottla.external.security" $context -}}
  {{- toJson $external -}}
{{- else -}}
  {}
{{- end -}}
{{- end -}}

{{- /* The next three templates print nothing: they add to `.external`. */ -}}

{{- define "ottla.external.ports" -}}
{{- $replicas := int .root.Values.replicas -}}
{{- $grpc := dict "name" "grpc" "prefix" "" "containerPort" 7411 "port" (.values.grpcPort | default 7401 | int) "base" (.values.grpcNodePortBase | default 30010 | int) -}}
{{- $kafka := dict "name" "kafka" "prefix" "kafka_" "containerPort" 9192 "port" (.values.kafkaPort | default 9092 | int) "base" (.values.kafkaNodePortBase | default 30050 | int) -}}
{{- $ports := list -}}
{{- range list $grpc $kafka -}}
  {{- if has .name ($.values.protocols | default (list "grpc" "kafka")) -}}
    {{- $ports = append $ports . -}}
    {{- $_ := set $.external.options (print .prefix "listen") (printf "%s:%d" $.root.Values.listenHost .containerPort) -}}
  {{- end -}}
{{- end -}}
{{- $both := eq (len $ports) 2 -}}
{{- if and $both (eq $grpc.port $kafka.port) -}}
  {{- fail "external.grpcPort and external.kafkaPort must differ" -}}
{{- end -}}
{{- if eq .values.type "NodePort" -}}
  {{- if or .values.loadBalancerClass .values.loadBalancerSourceRanges -}}
    {{- fail "external.loadBalancerClass and external.loadBalancerSourceRanges need external.type LoadBalancer" -}}
  {{- end -}}
  {{- if and $both (lt (max (sub $grpc.base $kafka.base) (sub $kafka.base $grpc.base)) $replicas) -}}
    {{- fail (printf "node ports overlap: external.grpcNodePortBase and external.kafkaNodePortBase must be at least %d apart" $replicas) -}}
  {{- end -}}
  {{- range $ports -}}
    {{- if gt (add .base $replicas) 65535 -}}
      {{- fail (printf "external.%sNodePortBase plus replicas exceeds 65535" .name) -}}
    {{- end -}}
    {{- if and $.external.useHostIP (or (ne (mod .base 10) 0) (gt $replicas 9)) -}}
      {{- fail (printf "to advertise the Kubernetes node's IP address, external.%sNodePortBase must end in 0 and replicas must be at most 9; otherwise set external.host or external.hosts" .name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $_ := set .external "ports" $ports -}}
{{- end -}}

{{- define "ottla.external.pods" -}}
{{- $replicas := int .root.Values.replicas -}}
{{- $isNodePort := eq .values.type "NodePort" -}}
{{- if and .values.host .values.hosts -}}
  {{- fail "set only one of external.host and external.hosts" -}}
{{- end -}}
{{- if and .external.useHostIP (not $isNodePort) -}}
  {{- fail "external.type LoadBalancer needs external.host, such as \"ottla-{id}.example.com\", or external.hosts" -}}
{{- end -}}
{{- if and .values.hosts (lt (len .external.hosts) $replicas) -}}
  {{- fail (printf "external.hosts needs a host for each of the %d replicas, but has %d" $replicas (len .external.hosts)) -}}
{{- end -}}
{{- $pods := list -}}
{{- $seen := list -}}
{{- /* Spare addresses, so that scaling within a multiple of ten restarts no pod. */ -}}
{{- range $index := until (len .external.hosts | default (mul 10 (div (add $replicas 9) 10)) | int) -}}
  {{- $id := add1 $index -}}
  {{- $host := $.external.host | replace "{id}" (toString $id) -}}
  {{- with $.external.hosts -}}
    {{- $host = index . $index -}}
  {{- end -}}
  {{- if not $.external.useHostIP -}}
    {{- if or (has $host (list "0.0.0.0" "[::]")) (not (regexMatch `^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\])$` $host)) -}}
      {{- fail (printf "external host %q must be a DNS name, an IPv4 address or an IPv6 address in brackets, without a port; the only placeholder is {id}" $host) -}}
    {{- end -}}
    {{- if and (lt $index $replicas) (not $isNodePort) (has (lower $host) $seen) -}}
      {{- fail (printf "several pods would advertise %s: put {id} in external.host, or list different external.hosts" $host) -}}
    {{- end -}}
    {{- $seen = append $seen (lower $host) -}}
  {{- end -}}
  {{- $ports := dict -}}
  {{- range $.external.ports -}}
    {{- $_ := set $ports .name ($isNodePort | ternary (add .base $id) .port) -}}
  {{- end -}}
  {{- $pods = append $pods (dict "id" $id "host" $host "ports" $ports) -}}
{{- end -}}
{{- $_ := set .external "pods" (slice $pods 0 $replicas) -}}
{{- /* Pods share one template and the image has no shell, so each reads the file named after its id. */ -}}
{{- if not .external.useHostIP -}}
  {{- $annotations := dict -}}
  {{- $items := list -}}
  {{- range $pod := $pods -}}
    {{- $lines := list "[listeners.external]" -}}
    {{- range $.external.ports -}}
      {{- $lines = append $lines (printf `%sadvertise = "%s:%d"` .prefix $pod.host (get $pod.ports .name)) -}}
    {{- end -}}
    {{- $key := print "ottla/external-" .id -}}
    {{- $_ := set $annotations $key (join "\n" $lines) -}}
    {{- $field := dict "apiVersion" "v1" "fieldPath" (printf "metadata.annotations['%s']" $key) -}}
    {{- $items = append $items (dict "path" (print .id ".toml") "fieldRef" $field) -}}
  {{- end -}}
  {{- $_ := set .external "annotations" $annotations -}}
  {{- $_ = set .external.volumes "external-addresses" (dict "downwardAPI" (dict "items" $items)) -}}
{{- end -}}
{{- end -}}

{{- define "ottla.external.security" -}}
{{- $options := .external.options -}}
{{- $volumes := .external.volumes -}}
{{- $root := .root -}}
{{- $nodeOptions := $root.Values.options | default dict -}}
{{- $inherited := include "ottla.tls" $root -}}
{{- $tls := .values.tls | default (empty .values.certificates | ternary $inherited "require") -}}
{{- $_ := set .external "tls" $tls -}}
{{- with .values -}}
  {{- if eq $tls "off" -}}
    {{- if or .certificates .clientCA (has .clientAuth (list "requested" "required")) (has "certificate" (.authentication | default list)) -}}
      {{- fail "external.certificates, clientCA, clientAuth and authentication by certificate need TLS, which is off on the external listener" -}}
    {{- end -}}
  {{- else if and (eq $inherited "off") (not .certificates) -}}
    {{- fail (printf "external.tls %s needs external.certificates or security.enabled" $tls) -}}
  {{- else if and $.external.useHostIP (not .certificates) (include "ottla.generatesSecrets" $root) -}}
    {{- fail "the generated certificate cannot name the addresses of Kubernetes nodes: set external.host, external.hosts or external.certificates" -}}
  {{- end -}}
  {{- $wantsCertificates := or (has .clientAuth (list "requested" "required")) (has "certificate" (.authentication | default list)) -}}
  {{- if and $wantsCertificates (eq $inherited "off") (not .clientCA) -}}
    {{- fail "client certificates need a CA: set external.clientCA or security.enabled" -}}
  {{- end -}}
  {{- if or .tls .certificates -}}
    {{- $_ := set $options "tls" $tls -}}
  {{- end -}}
  {{- with .certificates -}}
    {{- $_ := set $options "tls_certificate" "/etc/ottla/external-certs/tls.crt" -}}
    {{- $_ = set $options "tls_key" "/etc/ottla/external-certs/tls.key" -}}
    {{- $_ = set $volumes "external-certs" (dict "secret" (dict "secretName" . "defaultMode" 0440)) -}}
  {{- end -}}
  {{- with .clientCA -}}
    {{- $_ := set $options "tls_client_ca" "/etc/ottla/external-client-ca/ca.crt" -}}
    {{- /* Only ca.crt: the Secret may also hold the CA's key. */ -}}
    {{- $_ = set $volumes "external-client-ca" (dict "secret" (dict "secretName" . "items" (list (dict "key" "ca.crt" "path" "ca.crt")))) -}}
  {{- end -}}
  {{- if .clientAuth -}}
    {{- $_ := set $options "tls_client_auth" .clientAuth -}}
  {{- else if and .clientCA (not $nodeOptions.tls_client_auth) -}}
    {{- $_ := set $options "tls_client_auth" "requested" -}}
  {{- end -}}
  {{- with .authentication -}}
    {{- if eq (include "ottla.accessControl" $root) "off" -}}
      {{- fail "external.authentication needs access control: set security.enabled, and security.accessControl to \"on\"" -}}
    {{- end -}}
    {{- if and (has "oauth" .) (not $nodeOptions.oauth_jwks) -}}
      {{- fail "external.authentication oauth needs options.oauth_jwks" -}}
    {{- end -}}
    {{- $_ := set $options "authentication" (join "," .) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
