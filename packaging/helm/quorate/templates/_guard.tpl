{{/*
Refuses an upgrade that would stop a pod while another is down.

A rolling update goes from the highest pod to the lowest, and waits at each until it is ready. With
parallel pods it never looks at the lower ones (kubernetes#96218). So only a broken pod below a ready
one is a danger. A cluster that has not started, or whose highest pod is broken, passes.
`lookup` finds nothing at the installation and in `helm template`.
*/}}
{{- define "quorate.guard" -}}
{{- $name := include "quorate.shardName" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $broken := list }}
  {{- range $ordinal := until (min .spec.replicas $.Values.replicas | int) }}
    {{- $podName := printf "%s-%d" $name $ordinal }}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName }}
    {{- $isReady := false }}
    {{- range dig "status" "conditions" list $pod }}
      {{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) }}
    {{- end }}
    {{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) }}
      {{- $broken = append $broken $podName }}
    {{- else if $broken }}
      {{- $pods := join " " $broken }}
      {{- fail (printf "nothing was changed, because the upgrade would stop %s while another pod is not ready: %s. Wait for it. If this upgrade is its repair, add --set updateStrategy=OnDelete, run `kubectl -n %s delete pod %s`, and upgrade again with --set updateStrategy=RollingUpdate" $podName $pods $.Release.Namespace $pods) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Refuses an upgrade that would delete a shard that may have slots. The pods of a removed shard are not ready.
*/}}
{{- define "quorate.shardGuard" -}}
{{- $index := max 1 (.Values.shards | default 0) }}
{{- $hasEnded := false }}
{{- range $offset := until 999 }}
  {{- if not $hasEnded }}
    {{- $name := include "quorate.shardName" (dict "Shard" (add $index $offset 1) "Release" $.Release) }}
    {{- $pods := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
    {{- $hasEnded = empty $pods }}
    {{- if dig "status" "readyReplicas" 0 $pods }}
      {{- fail (printf "nothing was changed, because the upgrade would delete %s, which still serves. Run `quorate remove-shard` for it, and wait until its pods are not ready. If it was never added, run `kubectl -n %s scale statefulset %s --replicas=0`" $name $.Release.Namespace $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
