{{- /* _restore.tpl explains how these objects work together. */}}
{{- if include "quorate.restoreId" . }}
{{- $name := include "quorate.restoreName" . }}
{{- $shards := list }}
{{- range until (max 1 (int .Values.shards) | int) }}
  {{- $shards = dict "Shard" (add1 .) "Values" $.Values "Release" $.Release | append $shards }}
{{- end }}
{{- $cleanup := dict "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-begun
  {{- include "quorate.metadata" . | nindent 2 }}
data: {RESTORE_FLAG: --json}
{{- if and (include "quorate.replacedId" .) (hasPrefix "s3://" (include "quorate.restoreSource" .)) }}
---
# Replays the source while the old cluster still serves, so a point that cannot be restored changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check
  {{- include "quorate.metadataWith" (list . (dict "annotations" (merge (dict "helm.sh/hook" "pre-upgrade") $cleanup))) | nindent 2 }}
spec:
  backoffLimit: 0
  {{- include "quorate.jobDeadline" . | nindent 2 }}
  template:
    metadata:
      {{- include "quorate.jobMetadata" . | nindent 6 }}
    spec:
      {{- include "quorate.jobPod" . | nindent 6 }}
      automountServiceAccountToken: false
      {{- include "quorate.fields" (dict "serviceAccountName" (include "quorate.serviceAccount" .)) | indent 6 }}
      {{- /* The Job reaches the store as a backup does. It has none of the files that a node's settings name. */}}
      {{- $extras := include "quorate.overlay" (list (pick .Values "env" "extraVolumes" "extraVolumeMounts") .Values.backup) | fromJson }}
      {{- $variables := dict "QUORATE_BIND" "127.0.0.1:6379" }}
      {{- range $key, $value := $extras.env }}
        {{- if not (hasPrefix "QUORATE_" $key) }}{{ $_ := set $variables $key $value }}{{ end }}
      {{- end }}
      {{- range $shards }}
      {{- if eq (int .Shard) (len $shards) }}
      containers:
      {{- else if eq (int .Shard) 1 }}
      initContainers:
      {{- end }}
        - name: s{{ .Shard }}
          {{- include "quorate.tool" $ | nindent 10 }}
          args:
            {{- include "quorate.restoreCommand" . | nindent 12 }}
            - --check
          {{- include "quorate.envFrom" . | indent 10 }}
          env:
            {{- include "quorate.variables" $variables | indent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- include "quorate.items" $extras.extraVolumeMounts | indent 12 }}
      {{- end }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "quorate.items" $extras.extraVolumes | indent 8 }}
{{- end }}
{{- if not (include "quorate.isRestored" .) }}
{{- $after := dict "helm.sh/hook" "post-install,post-upgrade" }}
---
# Waits for a majority of each shard. A later pod gets its data from the others.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-wait
  {{- include "quorate.metadataWith" (list . (dict "annotations" (merge dict $after $cleanup))) | nindent 2 }}
spec:
  backoffLimit: 12
  {{- include "quorate.jobDeadline" . | nindent 2 }}
  template:
    metadata:
      {{- include "quorate.jobMetadata" . | nindent 6 }}
    spec:
      {{- include "quorate.jobPod" . | nindent 6 }}
      automountServiceAccountToken: false
      {{- $steps := include "quorate.restoreSteps" . | fromYamlArray }}
      {{- include "quorate.fields" (dict "initContainers" (initial $steps) "containers" (list (last $steps))) | indent 6 }}
      volumes:
        {{- include "quorate.jobSecrets" . | nindent 8 }}
---
# Ends the restore. As a hook, it outlasts a rollback and the release, like the volumes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-done
  {{- include "quorate.metadataWith" (list . (dict "annotations" (merge (dict "helm.sh/hook-weight" "1") $after))) | nindent 2 }}
data: {RESTORE_FLAG: --help}
{{- end }}
{{- end }}
