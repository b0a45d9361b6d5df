{{- if lt (int .Values.replicas) (int .Values.voters) }}
{{- fail (printf "replicas (%v) must not be fewer than voters (%v)" .Values.replicas .Values.voters) }}
{{- end }}
{{- $external := include "ottla.external" . | fromJson }}
{{- $config := "" }}
{{- if and $external (not $external.useHostIP) }}
{{- $config = "--config=/etc/ottla/external-addresses/$(OTTLA_NODE_ID).toml" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "ottla.name" . }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "ottla.name" . }}-nodes
  replicas: {{ int .Values.replicas }}
  # Node ids begin with 1.
  ordinals: {start: 1}
  # A cluster begins when a majority of its voters is there: none of them may wait for
  # another to be ready. Updates go one at a time all the same.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ottla.selector" . | nindent 8 }}
      annotations:
        # What needs a restart; foundCluster does not.
        {{- $options := dict "options" (include "ottla.options" . | fromJson) "host" .Values.listenHost }}
        {{- if .Values.security.certificates }}
        {{- $_ := set $options "security" .Values.security }}
        {{- end }}
        {{- if $external }}
        {{- $_ := set $options "external" (pick $external "type" "host" "hosts" "ports") }}
        {{- end }}
        ottla/options: {{ $options | toJson | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # preStop's time counts too.
      terminationGracePeriodSeconds: {{ add .Values.preStopSeconds .Values.stopSeconds }}
      automountServiceAccountToken: false
      # Their variables would begin with OTTLA_ too.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "ottla.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "ottla.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.topologyKey }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "ottla.selector" . | nindent 14 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- if or .Values.security.certificates $external.volumes }}
      volumes:
        {{- if .Values.security.certificates }}
        - name: certificates
          secret: {secretName: {{ .Values.security.certificates }}, defaultMode: 0440}
        {{- with .Values.security.passwordSecret }}
        - name: password
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
        {{- range $name, $source := $external.volumes }}
        - name: {{ $name }}
          {{- toYaml $source | nindent 10 }}
        {{- end }}
      {{- end }}
      initContainers:
        # Changes nothing in a directory that is formatted. OTTLA_FORMAT_JOIN says what
        # becomes of a blank one.
        - name: format
          {{- if and .Values.security.certificates .Values.security.passwordSecret }}
          args:
            - node
            - format
            {{- with $config }}
            - {{ . }}
            {{- end }}
            - --superuser={{ .Values.security.superuser }}
            - --new-password-file=/etc/ottla/superuser/password
          {{- include "ottla.container" . | nindent 10 }}
            - {name: password, mountPath: /etc/ottla/superuser, readOnly: true}
          {{- else }}
          args: [node, format{{ with $config }}, {{ quote . }}{{ end }}]
          {{- include "ottla.container" . | nindent 10 }}
          {{- end }}
      containers:
        - name: ottla
          args: [node{{ with $config }}, {{ quote . }}{{ end }}]
          {{- include "ottla.container" . | nindent 10 }}
          ports:
            - {name: grpc, containerPort: 7401}
            - {name: http, containerPort: 7501}
            {{- if .Values.kafka }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- range $external.ports }}
            - {name: {{ .name }}-external, containerPort: {{ int .containerPort }}}
            {{- end }}
          # Logs are opened before a node is ready; many of them after a crash take their time.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          # Fails for neither a missing leader nor a full disk: a restart mends neither.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            # Waits until the others can do without this node, as far as waiting helps; then
            # SIGTERM hands its leaderships over.
            preStop:
              exec:
                command:
                  - /usr/bin/ottla
                  - cluster
                  - restart-check
                  - --bootstrap=127.0.0.1:7401
                  - --wait
                  - --timeout
                  - {{ int .Values.preStopSeconds }}s
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- include "ottla.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
