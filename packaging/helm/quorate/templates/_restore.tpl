{{/*
A restore makes a new cluster, with new StatefulSets and volumes, behind the same Services.
Old and restored pods refuse each other, so a rolling update could not replace them.

Each node restores itself, by the settings restore-*. It learns from its peers and its archive
whether that has happened already, so the chart keeps no record of it.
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

{{/* The first StatefulSet of a restored cluster. Its Job adds a suffix. */}}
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

{{/* Yields "true" if the pods of this restore exist. It yields nothing in `helm template`. */}}
{{- define "quorate.hasRestoreBegun" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.restoreName" .) }}true{{ end }}
{{- end }}

{{/*
The number of StatefulSets that restore a shard. A later one begins empty, so the first StatefulSet
remembers the number. The chart of 0.6.0 had a ConfigMap that ended all restoring instead.
*/}}
{{- define "quorate.restoredCount" -}}
{{- $name := include "quorate.restoreName" . }}
{{- $count := max 1 (int .Values.shards) }}
{{- with .Values.restore.shards }}{{ $count = min $count (len .) }}{{ end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- with dig "metadata" "annotations" "quorate/restored-shards" "" . }}
    {{- $count = min $count (int .) }}
  {{- else }}
    {{- if lookup "v1" "ConfigMap" $.Release.Namespace (print $name "-done") }}{{ $count = 1 }}{{ end }}
  {{- end }}
{{- end }}
{{- $count }}
{{- end }}

{{/* The number that the shard of this StatefulSet has in the archive. */}}
{{- define "quorate.restoredShard" -}}
{{- $numbers := .Values.restore.shards | default list }}
{{- if le (int .Shard) (len $numbers) }}{{ index $numbers (sub .Shard 1) }}{{ else }}{{ .Shard }}{{ end }}
{{- end }}

{{/* Yields "true" if the image's tag names a release whose nodes cannot restore themselves. */}}
{{- define "quorate.hasOldImage" -}}
{{- if regexMatch "^v?0\\.[1-6]\\.[0-9]+" (toString .Values.image.tag) }}true{{ end }}
{{- end }}

{{/* The source and the point. They are flags, because an older image would ignore variables and start empty. */}}
{{- define "quorate.restoreFlags" -}}
{{- with include "quorate.restoreSource" . }}
- {{ print "--restore-from=" . | quote }}
{{- if not (or ($.Values.archive).address (include "quorate.emptyStart" $)) }}
{{- /* Without an archive, a node restores only with this consent. */}}
- --archive-empty-start=allow
{{- end }}
{{- range $key, $value := pick $.Values.restore "time" "before" "timeline" }}
{{- if and $value (ne (toString $value) "latest") }}
- {{ printf "--restore-%s=%s" $key (include "quorate.text" $value) | quote }}
{{- end }}
{{- end }}
{{- if or (gt (include "quorate.restoredCount" $ | int) 1) $.Values.restore.shards }}
- --restore-shard={{ include "quorate.restoredShard" $ }}
{{- end }}
{{- end }}
{{- end }}

{{/* The containers that wait for each restored shard, and put the further ones in their old places. A repetition is harmless. */}}
{{- define "quorate.restoreSteps" -}}
{{- range $index := until (include "quorate.restoredCount" . | int) }}
{{- $shard := add1 $index }}
{{- $context := dict "Shard" $shard "Release" $.Release "Values" $.Values }}
- name: wait-s{{ $shard }}
  {{- include "quorate.restoreTool" $ | nindent 2 }}
  args:
    - status
    - --wait=ready
    - --timeout=24h
    {{- include "quorate.founderLogin" $context | nindent 4 }}
{{- if $index }}
- name: replace-s{{ $shard }}
  {{- include "quorate.restoreTool" $ | nindent 2 }}
  args:
    - add-shard
    - {{ include "quorate.statefulSetName" $context }}-0.{{ include "quorate.peerDomain" $ }}:7379
    - --replace={{ include "quorate.restoredShard" $context }}
    - --no-wait
    {{- include "quorate.founderLogin" $ | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.restoreTool" -}}
{{ include "quorate.tool" . }}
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

{{/* Takes the context and the name of a StatefulSet. Yields the second in which its oldest volume was claimed, if it has any. */}}
{{- define "quorate.claimedSeconds" -}}
{{- $seconds := 0 }}
{{- range $ordinal := until (int (first .).Values.replicas) }}
  {{- with lookup "v1" "PersistentVolumeClaim" (first $).Release.Namespace (printf "data-%s-%d" (last $) $ordinal) }}
    {{- $created := include "quorate.seconds" .metadata.creationTimestamp | int64 }}
    {{- $seconds = min $created ($seconds | default $created) }}
  {{- end }}
{{- end }}
{{- with $seconds }}{{ . }}{{ end }}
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
{{- if and (include "quorate.restoreId" .) (not (include "quorate.hasRestoreBegun" .)) }}
  {{- if include "quorate.hasOldImage" . }}
    {{- fail "the pods of this chart restore themselves, which needs an image of 0.7.0 or later: change image.tag" }}
  {{- end }}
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
  {{- if and (gt (include "quorate.restoredCount" . | int) 1) (or $restore.before $restore.timeline) }}
    {{- fail "each shard has its own entries and timelines: use only restore.time" }}
  {{- end }}
  {{- /* Argo CD cannot look up the number of restored shards, so a shorter list tells it there. */}}
  {{- $count := len ($restore.shards | default list) }}
  {{- if and $count (or (gt $count (int .Values.shards)) (and (lt $count (int .Values.shards)) (include "quorate.replacedId" .))) }}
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
  {{- if include "quorate.claimedSeconds" (list $ (include "quorate.restoreName" $)) }}
    {{- fail "nothing was changed, because this point was restored before, and its volumes may have later writes. To return to them, use `helm rollback`. To restore again, give a time that is written differently, such as 12:30:00.0Z" }}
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
    {{- $began := include "quorate.claimedSeconds" (list $ $name) | int64 }}
    {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
      {{- $created := include "quorate.seconds" .metadata.creationTimestamp | int64 }}
      {{- $began = min $created ($began | default $created) }}
    {{- end }}
    {{- if and (ne $old "original") $began }}
      {{- if or (not (or $seconds (and $restore.before $restore.from))) (ge $seconds $began) }}
        {{- fail (printf "nothing was changed, because %s has no writes from after the last restore. For those, add --set restore.from=%s. For the last state before that restore, set restore.time to %s" $source $archive (dateInZone "2006-01-02T15:04:05Z" (sub $began 1) "UTC")) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Yields a time in seconds since 1970, or nothing for the latest state. */}}
{{- define "quorate.seconds" -}}
{{- if and . (ne (toString .) "latest") }}{{ mustToDate "2006-01-02T15:04:05Z07:00" . | unixEpoch }}{{ end }}
{{- end }}
