{{- /* The pod of a node. */ -}}

{{- /* Changes exactly when the pods must restart. */ -}}
{{- define "ottla.revision" -}}
{{- list (include "ottla.nodeSpec" . | fromYaml) (include "ottla.podAnnotations" .) (.Values.podLabels | default dict) | toJson | sha256sum | trunc 16 -}}
{{- end -}}

{{- define "ottla.nodeSpec" -}}
{{- $password := include "ottla.passwordMount" . -}}
{{- $isHttps := and (ne (include "ottla.tls" .) "off") (eq (get (include "ottla.options" . | fromJson) "http_tls" | lower) "require") -}}
{{- $scheme := $isHttps | ternary "HTTPS" "HTTP" -}}
spec:
  # Includes the preStop hook.
  terminationGracePeriodSeconds: {{ add .Values.preStopSeconds .Values.stopSeconds }}
  {{- include "ottla.podSpec" . | nindent 2 }}
  {{- with include "ottla.serviceAccount" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  affinity:
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "ottla.selector" . | nindent 14 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                {{- include "ottla.selector" . | nindent 16 }}
      {{- end }}
  topologySpreadConstraints:
    - topologyKey: {{ .Values.topologyKey }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "ottla.selector" . | nindent 10 }}
  {{- with include "ottla.volumes" . | trim }}
  volumes:
    {{- nindent 4 . }}
  {{- end }}
  initContainers:
    # Leaves a formatted directory unchanged.
    - name: format
      args:
        - node
        - format
        {{- if $password }}
        - {{ print "--superuser=" .Values.security.superuser | replace "$" "$$" | quote }}
        - --new-password-file=/etc/ottla/superuser/password
        {{- end }}
      envFrom:
        - configMapRef: {name: {{ include "ottla.name" . }}-startup}
        # The last source wins.
        - configMapRef: {name: {{ include "ottla.name" . }}-founded, optional: true}
      {{- include "ottla.container" . | nindent 6 }}
        {{- with $password }}
        {{ . }}
        {{- end }}
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
  containers:
    - name: ottla
      args: [node]
      {{- include "ottla.container" . | nindent 6 }}
      ports:
        - {name: grpc, containerPort: 7401}
        - {name: http, containerPort: 7501}
        {{- if .Values.kafka }}
        - {name: kafka, containerPort: 9092}
        {{- end }}
        {{- if .Values.rest }}
        - {name: rest, containerPort: 7601}
        {{- end }}
        {{- range (include "ottla.external" . | fromJson).ports }}
        - {name: {{ .name }}-external, containerPort: {{ int .containerPort }}}
        {{- end }}
      # Recovery after a crash can take minutes.
      startupProbe:
        httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
        periodSeconds: 2
        failureThreshold: 150
        terminationGracePeriodSeconds: 10
      # Passes without a leader and with a full disk, because a restart fixes neither. A process
      # that fails it cannot transfer leadership, so its grace period is short.
      livenessProbe:
        httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 10
        terminationGracePeriodSeconds: 10
      readinessProbe:
        httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 3
        failureThreshold: 3
      lifecycle:
        # Waits until the cluster can spare this node, for as long as waiting can help.
        preStop:
          exec:
            command:
              - /usr/bin/ottla
              - cluster
              - restart-check
              - --bootstrap=127.0.0.1:7401
              - --wait
              - --service={{ include "ottla.name" . }}:7401
              - --timeout={{ int .Values.preStopSeconds }}s
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
{{- end -}}
