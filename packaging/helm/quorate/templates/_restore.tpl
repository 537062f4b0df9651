{{/*
A restore makes a new cluster, with new StatefulSets and volumes, behind the same Services.
Old and restored pods refuse each other, so a rolling update could not replace them.

Each pod restores in an init container. That must stop once the cluster runs: the program refuses a used
volume, and a lost volume would return as a voter that has forgotten its writes. The image has no shell
for that decision. So each restoring command has the flag $(RESTORE_FLAG), and a hook in restore.yaml
turns it into --help for good. Kubernetes reads it at each start of a container, so no pod restarts.
*/}}

{{/* Names the restored cluster, or yields nothing. Never change this formula: another name is another restore. */}}
{{- define "quorate.restoreId" -}}
{{- $restore := .Values.restore | default dict }}
{{- if or $restore.from $restore.time $restore.before }}
  {{- $parts := list }}
  {{- range list "from" "time" "before" "timeline" }}
    {{- $parts = get $restore . | default "" | include "quorate.text" | append $parts }}
  {{- end }}
  {{- join " " $parts | sha256sum | trunc 6 | print "r" }}
{{- end }}
{{- end }}

{{/* The first StatefulSet of a restored cluster. Its Jobs and ConfigMaps add a suffix. */}}
{{- define "quorate.restoreName" -}}
{{ include "quorate.name" . | trunc 39 | trimSuffix "-" }}-{{ include "quorate.restoreId" . }}
{{- end }}

{{- define "quorate.restoreSource" -}}
{{ .Values.restore.from | default (.Values.archive).address | default "" | trimSuffix "/" }}
{{- end }}

{{/* A restored cluster has its own prefix, because the program refuses a source with two clusters. */}}
{{- define "quorate.archiveAddress" -}}
{{- with include "quorate.restoreId" . }}
  {{- trimSuffix "/" $.Values.archive.address }}/{{ . }}
{{- else }}
  {{- .Values.archive.address }}
{{- end }}
{{- end }}

{{/* The number that the shard of this StatefulSet has in the archive. A shard from after the restore has none. */}}
{{- define "quorate.restoredShard" -}}
{{- $numbers := .Values.restore.shards | default list }}
{{- if le (int .Shard) (len $numbers) }}{{ index $numbers (sub .Shard 1) }}{{ else }}{{ .Shard }}{{ end }}
{{- end }}

{{- define "quorate.restoreCommand" -}}
- restore
{{- with include "quorate.restoreSource" . }}
- {{ print "--from=" . | quote }}
{{- end }}
{{- range $key, $value := pick .Values.restore "time" "before" "timeline" }}
{{- if and $value (ne (toString $value) "latest") }}
- {{ printf "--%s=%s" $key (include "quorate.text" $value) | quote }}
{{- end }}
{{- end }}
{{- if or (gt (int .Values.shards) 1) .Values.restore.shards }}
- --shard={{ include "quorate.restoredShard" . }}
{{- end }}
{{- end }}

{{/* The items of `envFrom` that define RESTORE_FLAG. The later one wins. */}}
{{- define "quorate.restoreFlag" -}}
- configMapRef: {name: {{ include "quorate.restoreName" . }}-begun}
- configMapRef: {name: {{ include "quorate.restoreName" . }}-done, optional: true}
{{- end }}

{{- define "quorate.restoreContainer" -}}
{{- $node := include "quorate.nodeContainer" . | fromYaml -}}
- name: restore
  args:
    {{- include "quorate.restoreCommand" . | nindent 4 }}
    - $(RESTORE_FLAG)
    {{- include "quorate.settings" . | indent 4 }}
  envFrom:
    {{- include "quorate.items" $node.envFrom | indent 4 }}
    {{- include "quorate.restoreFlag" . | nindent 4 }}
  {{- include "quorate.fields" (omit $node "envFrom") | indent 2 }}
{{- end }}

{{/* The containers that wait for each shard, and put the further ones in their old places. A repetition is harmless. */}}
{{- define "quorate.restoreSteps" -}}
{{- range $index := until (max 1 (int .Values.shards) | int) }}
{{- $shard := add1 $index }}
{{- $context := dict "Shard" $shard "Release" $.Release "Values" $.Values }}
- name: wait-s{{ $shard }}
  {{- include "quorate.restoreTool" $ | nindent 2 }}
  args:
    - status
    - --wait=ready
    - --timeout=24h
    - $(RESTORE_FLAG)
    {{- include "quorate.founderLogin" $context | nindent 4 }}
{{- if $index }}
- name: replace-s{{ $shard }}
  {{- include "quorate.restoreTool" $ | nindent 2 }}
  args:
    - add-shard
    - {{ include "quorate.statefulSetName" $context }}-0.{{ include "quorate.peerDomain" $ }}:7379
    - --replace={{ include "quorate.restoredShard" $context }}
    - --no-wait
    - $(RESTORE_FLAG)
    {{- include "quorate.founderLogin" $ | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.restoreTool" -}}
{{ include "quorate.tool" . }}
envFrom:
  {{- include "quorate.restoreFlag" . | nindent 2 }}
volumeMounts:
  - {name: certs, mountPath: /certs, readOnly: true}
  - {name: auth, mountPath: /auth, readOnly: true}
{{- end }}

{{/* Logs in at the pods themselves, because the Service may still lead to the old cluster. */}}
{{- define "quorate.founderLogin" -}}
{{- $pods := list }}
{{- range until (int .Values.founders) }}
  {{- $pods = printf "%s-%d.%s:6379" (include "quorate.statefulSetName" $) . (include "quorate.peerDomain" $) | append $pods }}
{{- end -}}
- --cluster={{ join "," $pods }}
- --pass-file=/auth/password
{{- include "quorate.tlsFlags" . }}
{{- end }}

{{/* Yields "true" if the restore has ended. It yields nothing in `helm template`. */}}
{{- define "quorate.isRestored" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace (print (include "quorate.restoreName" .) "-done") }}true{{ end }}
{{- end }}

{{/* Yields the id of the cluster that this upgrade replaces, or "original". Any other upgrade yields nothing. */}}
{{- define "quorate.replacedId" -}}
{{- with lookup "v1" "Service" .Release.Namespace (include "quorate.name" .) }}
  {{- $old := dig "spec" "selector" "quorate/restore" "" . }}
  {{- if ne $old (include "quorate.restoreId" $) }}{{ $old | default "original" }}{{ end }}
{{- end }}
{{- end }}

{{/* Refuses a restore in which the pods could get different states. */}}
{{- define "quorate.restoreGuard" -}}
{{- $restore := .Values.restore }}
{{- if and (include "quorate.restoreId" .) (not (include "quorate.isRestored" .)) }}
  {{- if not (include "quorate.restoreSource" .) }}
    {{- fail "a restore needs its source: set archive.address or restore.from" }}
  {{- end }}
  {{- if .Values.join }}
    {{- fail "a restore founds a new cluster: unset join" }}
  {{- end }}
  {{- if and $restore.time $restore.before }}
    {{- fail "a restore has one point: set either restore.time or restore.before" }}
  {{- end }}
  {{- if gt (include "quorate.seconds" $restore.time | int64) (now | unixEpoch | int64) }}
    {{- fail "restore.time is in the future: check its time zone" }}
  {{- end }}
  {{- if and (gt (int .Values.shards) 1) (or $restore.before $restore.timeline) }}
    {{- fail "each shard has its own entries and timelines: use only restore.time" }}
  {{- end }}
  {{- if and $restore.shards (ne (len $restore.shards) (int .Values.shards)) }}
    {{- fail "restore.shards needs one number for each shard" }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses to replace the running cluster with other data than the user expects. */}}
{{- define "quorate.replacementGuard" -}}
{{- with $old := include "quorate.replacedId" . }}
  {{- if not (include "quorate.restoreId" $) }}
    {{- fail "nothing was changed, because the release would return to the data from before its restore. Keep the values under `restore`. To return on purpose, use `helm rollback`" }}
  {{- end }}
  {{- if include "quorate.isRestored" $ }}
    {{- fail "nothing was changed, because this point was restored before, and its volumes may have later writes. To return to them, use `helm rollback`. To restore again, write the time differently, such as 12:30:00.0Z" }}
  {{- end }}
  {{- $restore := $.Values.restore }}
  {{- $name := include "quorate.name" $ }}
  {{- $base := ($.Values.archive).address | default "" | trimSuffix "/" }}
  {{- $archive := $base }}
  {{- if ne $old "original" }}
    {{- $name = print (trunc 39 $name | trimSuffix "-") "-" $old }}
    {{- $archive = print $base "/" $old }}
  {{- end }}
  {{- $source := include "quorate.restoreSource" $ }}
  {{- $seconds := include "quorate.seconds" $restore.time | int64 }}
  {{- if eq $source $archive }}
    {{- if and (not $seconds) (not $restore.before) (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name | dig "status" "readyReplicas" 0) }}
      {{- fail "nothing was changed, because the cluster still runs, so each pod could find another latest state. Set restore.time to a time" }}
    {{- end }}
  {{- else if eq (regexReplaceAll "/r[0-9a-f]{6}$" $source "") $base }}
    {{- /* The archive of an earlier cluster answers any later time with its last state. */}}
    {{- with lookup "v1" "ConfigMap" $.Release.Namespace (print $name "-done") }}
      {{- if or (not (or $seconds (and $restore.before $restore.from))) (ge $seconds (include "quorate.seconds" .metadata.creationTimestamp | int64)) }}
        {{- fail (printf "nothing was changed, because %s has no writes from after the last restore. For those, add --set restore.from=%s" $source $archive) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses an installation that would skip its restore and start empty. */}}
{{- define "quorate.reinstallGuard" -}}
{{- if and .Release.IsInstall (include "quorate.restoreId" .) (include "quorate.isRestored" .) }}
  {{- $name := include "quorate.restoreName" . }}
  {{- $hasVolume := false }}
  {{- range until (int .Values.replicas) }}
    {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}{{ $hasVolume = true }}{{ end }}
  {{- end }}
  {{- if not $hasVolume }}
    {{- fail (printf "this point was restored before, and its volumes are gone. To restore it again, run `kubectl -n %s delete configmap %s-done`" .Release.Namespace $name) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Yields a time in seconds since 1970, or nothing for the latest state. */}}
{{- define "quorate.seconds" -}}
{{- if and . (ne (toString .) "latest") }}{{ mustToDate "2006-01-02T15:04:05Z07:00" . | unixEpoch }}{{ end }}
{{- end }}
