{{- /*
Holds Helm until a majority of each restored shard serves, also without `--wait`.

Helm deletes this Job when it has succeeded. So a Job that remains shows an unfinished restore, and a repeated
command waits again. Later upgrades have no hook, because they may have to repair a cluster that is down.
*/}}
{{- if include "quorate.restoreId" . }}
{{- $name := print (include "quorate.restoreName" .) "-wait" }}
{{- if or (not (include "quorate.hasRestoreBegun" .)) (lookup "batch/v1" "Job" .Release.Namespace $name) }}
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  {{- include "quorate.metadataWith" (list . (dict "annotations" $hook)) | nindent 2 }}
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
{{- end }}
{{- end }}
