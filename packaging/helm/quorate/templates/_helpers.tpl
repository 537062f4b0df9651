{{/* A StatefulSet with a longer name cannot create pods. */}}
{{- define "quorate.name" -}}
{{ contains "quorate" .Release.Name | ternary .Release.Name (print .Release.Name "-quorate") | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* Calls a template once for each shard. Its context has the shard's place from 1 as `.Shard`. */}}
{{- define "quorate.eachShard" -}}
{{- $root := index . 0 }}
{{- $template := index . 1 }}
{{- range $index := until (max 1 ($root.Values.shards | default 0) | int) }}
{{- if $index }}
---
{{ end }}
{{- include $template (dict "Shard" (add1 $index) "Values" $root.Values "Release" $root.Release "Chart" $root.Chart "Capabilities" $root.Capabilities) }}
{{- end }}
{{- end }}

{{/* The first shard keeps the names of an unsharded release, and so its pods and volumes. */}}
{{- define "quorate.shardName" -}}
{{- if gt (.Shard | default 1 | int) 1 }}
  {{- include "quorate.name" . | trunc 47 | trimSuffix "-" }}-s{{ .Shard }}
{{- else }}
  {{- include "quorate.name" . }}
{{- end }}
{{- end }}

{{/* The selector of the first shard can never change, so further shards must not match it. */}}
{{- define "quorate.selector" -}}
{{- $isFurther := gt (.Shard | default 1 | int) 1 -}}
app.kubernetes.io/name: quorate{{ if $isFurther }}-shard{{ end }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- if $isFurther }}
app.kubernetes.io/component: s{{ .Shard }}
{{- end }}
{{- end }}

{{- define "quorate.allSelector" -}}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/part-of: quorate
{{- end }}

{{- define "quorate.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "quorate.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: quorate-{{ .Chart.Version }}
{{- end }}

{{- define "quorate.serviceHost" -}}
{{ include "quorate.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.allHost" -}}
{{ include "quorate.name" . }}-all.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.peerDomain" -}}
{{ .Values.advertiseDomain | default (printf "%s-peers.%s.svc.%s" (include "quorate.name" .) .Release.Namespace .Values.clusterDomain) }}
{{- end }}

{{/* The list does not depend on `replicas`, so scaling restarts no pod. */}}
{{- define "quorate.founders" -}}
{{- if lt (int .Values.replicas) (int .Values.founders) }}
  {{- fail "replicas is below founders, and a cluster needs all its founders to begin: lower founders too" }}
{{- end }}
{{- range $ordinal := until (int .Values.founders) }}
  {{- if $ordinal }},{{ end }}
  {{- add1 $ordinal }}={{ include "quorate.shardName" $ }}-{{ $ordinal }}.{{ include "quorate.peerDomain" $ }}:7379
{{- end }}
{{- end }}

{{/* Yields nothing for the program's default, so the chart can still run an image of 0.3.0. */}}
{{- define "quorate.emptyStart" -}}
{{- $action := (.Values.archive).emptyStart | default "stop" }}
{{- $isSingle := and (eq (int .Values.replicas) 1) (le (.Values.shards | default 0 | int) 1) }}
{{- if and (eq $action "restore") (not (and $isSingle .Values.archive.address)) }}
  {{- fail "only a single pod with an archive restores itself: set archive.address, replicas=1 and shards below 2, or archive.emptyStart=stop" }}
{{- end }}
{{- if ne $action "stop" }}{{ $action }}{{ end }}
{{- end }}

{{- define "quorate.mebibytes" -}}
{{ mul (regexFind "[0-9]+" .) (get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (trunc -2 .)) }}
{{- end }}

{{- /* Spilling needs an explicit 0, because a running cluster keeps a limit that is merely omitted. */}}
{{- define "quorate.maxmemory" -}}
{{- if (.Values.spill).enabled -}}
0
{{- else -}}
{{ div (mul (include "quorate.mebibytes" .Values.memory) 60) 100 }}MiB
{{- end }}
{{- end }}

{{- define "quorate.tlsSecret" -}}
{{- if eq (empty .Values.tls.existingSecret) (empty .Values.tls.issuerRef) }}
  {{- fail "peers need certificates: set either tls.existingSecret or tls.issuerRef (see docs/starting/kubernetes.md)" }}
{{- end }}
{{- .Values.tls.existingSecret | default (print (include "quorate.name" .) "-tls") }}
{{- end }}
