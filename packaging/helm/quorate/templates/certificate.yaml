{{- if .Values.tls.issuerRef }}
{{- $name := include "quorate.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  secretName: {{ include "quorate.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  privateKey: {algorithm: ECDSA, size: 256}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.{{ include "quorate.peerDomain" . }}"
    - {{ include "quorate.serviceHost" . }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}
    {{- if .Values.shards }}
    - {{ include "quorate.allHost" . }}
    - {{ $name }}-all.{{ .Release.Namespace }}.svc
    - {{ $name }}-all.{{ .Release.Namespace }}
    - {{ $name }}-all
    {{- end }}
{{- end }}
