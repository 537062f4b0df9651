{{- include "quorate.shardGuard" . }}
{{- include "quorate.regionGuard" . }}
{{- include "quorate.eachShard" (list . "quorate.statefulSet") }}

{{- define "quorate.statefulSet" }}
{{- $name := include "quorate.shardName" . }}
{{- include "quorate.memberGuard" . }}
{{- include "quorate.storageGuard" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  serviceName: {{ include "quorate.name" . }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready without a quorum, so an ordered start would never get past the first.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  {{- if eq (.Values.updateStrategy | default "RollingUpdate") "RollingUpdate" }}
  {{- include "quorate.guard" . }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- else }}
  # Kubernetes refuses OnDelete unless the old value of rollingUpdate is removed.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- end }}
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.selector" . | nindent 8 }}
        {{- if .Values.shards }}
        app.kubernetes.io/part-of: quorate
        {{- end }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add .Values.shutdownTimeoutSeconds 20 }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      {{- range $key, $value := pick .Values "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "quorate.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: quorate
          image: "{{ required "set image.repository to the image that you built and pushed" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # One command line serves the first start, a restart, a lost volume and a new pod.
          args:
            - serve
            - --join={{ .Values.join | default (printf "%s.%s.svc.%s:6379" $name .Release.Namespace .Values.clusterDomain) }}
            {{- with .Values.region }}
            - {{ print "--region=" . | quote }}
            {{- end }}
            {{- if .Values.tls.clients }}
            - --tls
            - --cacert=/certs/ca.crt
            {{- if gt .Shard 1 }}
            # The certificate of an unsharded release serves further shards too.
            - --sni={{ include "quorate.serviceHost" . }}
            {{- end }}
            {{- end }}
            {{- if (.Values.archive).address }}
            - {{ print "--archive=" .Values.archive.address | quote }}
            {{- with .Values.archive.keep }}
            - {{ print "--archive-keep=" . | quote }}
            {{- end }}
            {{- end }}
            {{- with include "quorate.emptyStart" . }}
            - --archive-empty-start={{ . }}
            {{- end }}
            {{- if (.Values.spill).enabled }}
            - --spill=yes
            {{- end }}
            {{- if (.Values.spill).volume }}
            - --spill-dir=/spill
            {{- end }}
            {{- /* Flags, because a mistyped variable would be ignored. toJson keeps 8388608 from becoming 8.388608e+06. */}}
            {{- range $key, $value := .Values.settings }}
            - {{ printf "--%s=%s" $key (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
            {{- end }}
          {{- with (.Values.s3).existingSecret }}
          envFrom: [{secretRef: {name: {{ . | quote }}}}]
          {{- end }}
          # Tools that `kubectl exec` starts find the node by these variables.
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Kubernetes 1.35 copies this label from the pod's machine. Without it, the node has no zone.
            - name: QUORATE_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: QUORATE_NODE_ID, value: hostname}
            - {name: QUORATE_CLUSTER_NAME, value: {{ .Values.clusterName | default (printf "%s.%s" $name .Release.Namespace) | quote }}}
            {{- if not .Values.join }}
            - {name: QUORATE_CLUSTER, value: "{{ include "quorate.founders" . }}"}
            {{- end }}
            - {name: QUORATE_PEER_BIND, value: "0.0.0.0:7379"}
            - {name: QUORATE_ADVERTISE_PEER, value: "$(POD_NAME).{{ include "quorate.peerDomain" . }}:7379"}
            - {name: QUORATE_ADVERTISE_CLIENT, value: "$(POD_NAME).{{ include "quorate.peerDomain" . }}:6379"}
            {{- if .Values.shards }}
            - {name: QUORATE_DIRECT_BIND, value: "0.0.0.0:9379"}
            - {name: QUORATE_ADVERTISE_DIRECT, value: "$(POD_NAME).{{ include "quorate.peerDomain" . }}:9379"}
            {{- end }}
            {{- if gt .Shard 1 }}
            - {name: QUORATE_SHARD_OF, value: "{{ include "quorate.name" . }}-0.{{ include "quorate.peerDomain" . }}:7379"}
            {{- end }}
            - {name: QUORATE_MAXMEMORY, value: "{{ include "quorate.maxmemory" . }}"}
            - {name: QUORATE_SHUTDOWN_TIMEOUT, value: "{{ .Values.shutdownTimeoutSeconds }}s"}
            # A variable, because an older image ignores it after a rollback.
            - {name: QUORATE_FEATURE_LEVEL_HOLD, value: "yes"}
            - {name: QUORATE_REQUIREPASS_FILE, value: /auth/password}
            - {name: QUORATE_PEER_TLS_CA, value: /certs/ca.crt}
            - {name: QUORATE_PEER_TLS_CERT, value: /certs/tls.crt}
            - {name: QUORATE_PEER_TLS_KEY, value: /certs/tls.key}
            {{- if .Values.tls.clients }}
            - {name: QUORATE_TLS_CERT, value: /certs/tls.crt}
            - {name: QUORATE_TLS_KEY, value: /certs/tls.key}
            {{- end }}
          ports:
            - {name: client, containerPort: 6379}
            - {name: peer, containerPort: 7379}
            - {name: admin, containerPort: 8379}
            {{- if .Values.shards }}
            - {name: direct, containerPort: 9379}
            {{- end }}
          # /healthz answers while the log is read and without a quorum: a restart helps with neither.
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          # A pod without a leader stays in the Service for 30 s, so clients hear NOQUORUM.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          # The Service drops the pod before the drain begins, so clients that move reach another pod.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: {{ .Values.cpu | quote }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # No subPath: a Secret that is mounted with it never changes.
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: auth, mountPath: /auth, readOnly: true}
            {{- if (.Values.spill).volume }}
            - {name: spill, mountPath: /spill}
            {{- end }}
      volumes:
        {{- with (.Values.spill).volume }}
        - name: spill
          {{- toYaml . | nindent 10 }}
        {{- end }}
        - name: certs
          secret:
            secretName: {{ include "quorate.tlsSecret" . | quote }}
        - name: auth
          secret:
            secretName: {{ required "set auth.existingSecret to a Secret with the key `password`" .Values.auth.existingSecret | quote }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size | quote }}}
{{- end }}
