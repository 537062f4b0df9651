{{- /*
Adds the further shards, in their order. It fails and starts again until all pods are up with their direct ports.
It is no hook: a failed hook could roll the release back, and so delete shards that have slots.
A Job cannot change, so its name depends on its content. Adding a shard again is harmless.
*/}}
{{- if and (gt (.Values.shards | default 0 | int) 1) (not .Values.join) }}
{{- $spec := include "quorate.addShards" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "quorate.name" . | trunc 43 | trimSuffix "-" }}-add-shards-{{ sha256sum $spec | trunc 8 }}
  {{- include "quorate.metadata" . | nindent 2 }}
{{ $spec }}
{{- end }}

{{- define "quorate.addShards" -}}
spec:
  backoffLimit: 12
  {{- include "quorate.jobDeadline" . | nindent 2 }}
  template:
    metadata:
      {{- include "quorate.jobMetadata" . | nindent 6 }}
    spec:
      {{- include "quorate.jobPod" . | nindent 6 }}
      automountServiceAccountToken: false
      {{- if or (gt (int .Values.shards) 2) (include "quorate.restoreId" .) }}
      initContainers:
      {{- end }}
      {{- if include "quorate.restoreId" . }}
        {{- include "quorate.restoreSteps" . | indent 8 }}
      {{- end }}
      {{- range $shard := untilStep 2 (add1 .Values.shards | int) 1 }}
      {{- if eq $shard (int $.Values.shards) }}
      containers:
      {{- end }}
        {{- $context := dict "Shard" $shard "Release" $.Release "Values" $.Values }}
        - name: s{{ $shard }}
          {{- include "quorate.tool" $ | nindent 10 }}
          args:
            - add-shard
            - {{ include "quorate.statefulSetName" $context }}-0.{{ include "quorate.peerDomain" $ }}:7379
            - --no-wait
            {{- include "quorate.jobLogin" $ | nindent 12 }}
            {{- if $.Values.forceShards }}
            - --force
            {{- end }}
          volumeMounts:
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: auth, mountPath: /auth, readOnly: true}
      {{- end }}
      volumes:
        {{- include "quorate.jobSecrets" . | nindent 8 }}
{{- end }}
