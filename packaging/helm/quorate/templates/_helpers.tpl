{{/* A StatefulSet with a longer name cannot create pods. */}}
{{- define "quorate.name" -}}
{{ contains "quorate" .Release.Name | ternary .Release.Name (print .Release.Name "-quorate") | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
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

{{- define "quorate.peerDomain" -}}
{{ include "quorate.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The list does not depend on `replicas`, so scaling restarts no pod. */}}
{{- define "quorate.founders" -}}
{{- if lt (int .Values.replicas) (int .Values.founders) }}
  {{- fail "replicas is below founders, and a cluster needs all its founders to begin: lower founders too" }}
{{- end }}
{{- range $ordinal := until (int .Values.founders) }}
  {{- if $ordinal }},{{ end }}
  {{- add1 $ordinal }}={{ include "quorate.name" $ }}-{{ $ordinal }}.{{ include "quorate.peerDomain" $ }}:7379
{{- end }}
{{- end }}

{{- define "quorate.maxmemory" -}}
{{- $mebibytes := mul (regexFind "[0-9]+" .Values.memory) (hasSuffix "Gi" .Values.memory | ternary 1024 1) }}
{{- div (mul $mebibytes 40) 100 }}MiB
{{- end }}

{{- define "quorate.tlsSecret" -}}
{{- if eq (empty .Values.tls.existingSecret) (empty .Values.tls.issuerRef) }}
  {{- fail "peers need certificates: set either tls.existingSecret or tls.issuerRef (see docs/starting/kubernetes.md)" }}
{{- end }}
{{- .Values.tls.existingSecret | default (print (include "quorate.name" .) "-tls") }}
{{- end }}

{{/* The image and the confinement of a container that runs a tool. */}}
{{- define "quorate.tool" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "quorate.confinement" . }}
{{- end }}

{{- define "quorate.confinement" -}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}
