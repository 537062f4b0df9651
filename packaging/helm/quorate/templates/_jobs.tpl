{{/*
The parts that all Jobs share. The defaults are here too, because `helm upgrade --reuse-values` omits
the new ones of values.yaml.
*/}}

{{/* The deadline also runs while the pod is pending. Without it, one such backup blocks all later ones. */}}
{{- define "quorate.jobDeadline" -}}
activeDeadlineSeconds: {{ (.Values.jobs).deadlineSeconds | default 10800 | int }}
{{- end }}

{{/* A network policy can select these labels. No Service or disruption budget does. */}}
{{- define "quorate.jobLabels" -}}
labels: {app.kubernetes.io/name: quorate-job}
{{- end }}

{{/*
A failed pod stays, so its log does. A Job runs where the pods may run. It does not inherit their
anti-affinity, which could keep it off every machine that has one of them.
*/}}
{{- define "quorate.jobPod" -}}
restartPolicy: Never
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
{{- $inherited := pick .Values "priorityClassName" "nodeSelector" "tolerations" }}
{{- $_ := set $inherited "affinity" (pick (.Values.affinity | default dict) "nodeAffinity") }}
{{- $own := .Values.jobs | default dict }}
{{- range $key := list "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
{{- with get (hasKey $own $key | ternary $own $inherited) $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The confinement and the resources of a container. A backup's memory grows with the data, as a node's limit does. */}}
{{- define "quorate.jobContainer" -}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
terminationMessagePolicy: FallbackToLogsOnError
{{- with (.Values.jobs).resources }}
resources: {{ toJson . }}
{{- else }}
resources:
  requests: {cpu: 100m, memory: {{ include "quorate.mebibytes" .Values.memory | min 128 }}Mi}
  limits: {memory: {{ .Values.memory }}}
{{- end }}
{{- end }}

{{/* A container that runs a subcommand of the program. */}}
{{- define "quorate.tool" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "quorate.jobContainer" . }}
{{- end }}
