{{- $backup := .Values.backup }}
{{- if and $backup.address $backup.existingClaim }}
  {{- fail "backups go to one place: set either backup.address or backup.existingClaim" }}
{{- end }}
{{- if or $backup.address $backup.existingClaim }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "quorate.name" . | trunc 45 }}-backup
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- include "quorate.jobDeadline" . | nindent 6 }}
      template:
        metadata:
          {{- include "quorate.jobLabels" . | nindent 10 }}
        spec:
          {{- include "quorate.jobPod" . | nindent 10 }}
          automountServiceAccountToken: false
          {{- with .Values.serviceAccountName }}
          serviceAccountName: {{ . | quote }}
          {{- end }}
          containers:
            - name: backup
              {{- include "quorate.tool" . | nindent 14 }}
              args:
                - backup
                - {{ $backup.address | default "/data" | quote }}
                - --keep={{ $backup.keep | default "forever" }}
                - --cluster={{ include "quorate.serviceHost" . }}:6379
                - --pass-file=/auth/password
                {{- if .Values.tls.clients }}
                - --cacert=/certs/ca.crt
                {{- end }}
              {{- with (.Values.s3).existingSecret }}
              envFrom: [{secretRef: {name: {{ . | quote }}}}]
              {{- end }}
              volumeMounts:
                {{- if $backup.existingClaim }}
                - {name: backups, mountPath: /data}
                {{- end }}
                - {name: certs, mountPath: /certs, readOnly: true}
                - {name: auth, mountPath: /auth, readOnly: true}
          volumes:
            {{- with $backup.existingClaim }}
            - name: backups
              persistentVolumeClaim: {claimName: {{ . | quote }}}
            {{- end }}
            - name: certs
              secret:
                secretName: {{ include "quorate.tlsSecret" . | quote }}
                items: [{key: ca.crt, path: ca.crt}]
            - name: auth
              secret: {secretName: {{ .Values.auth.existingSecret | quote }}}
{{- end }}
