{{- include "quorate.eachShard" (list . "quorate.service") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}-peers
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Pods must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- if .Values.shards }}
    # This also covers the pods from before the first shards, which must keep their names while they restart.
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
    {{- else }}
    {{- include "quorate.selector" . | nindent 4 }}
    {{- end }}
  ports:
    - {name: client, port: 6379, targetPort: client}
    - {name: peer, port: 7379, targetPort: peer}
    - {name: admin, port: 8379, targetPort: admin}
{{- if .Values.shards }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}-all
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "quorate.allSelector" . | nindent 4 }}
  ports:
    - {name: direct, port: 9379, targetPort: direct}
{{- end }}

{{- define "quorate.service" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.shardName" . }}
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 6379, targetPort: client}
{{- end }}
