{{- if .Values.backup.existingClaim }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "quorate.name" . | trunc 45 }}-backup
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
          automountServiceAccountToken: false
          securityContext: {{ toJson .Values.podSecurityContext }}
          imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
          containers:
            - name: backup
              {{- include "quorate.tool" . | nindent 14 }}
              args:
                - backup
                - /data
                - --cluster={{ include "quorate.serviceHost" . }}:6379
                - --pass-file=/auth/password
                {{- if .Values.tls.clients }}
                - --cacert=/certs/ca.crt
                {{- end }}
              volumeMounts:
                - {name: backups, mountPath: /data}
                - {name: certs, mountPath: /certs, readOnly: true}
                - {name: auth, mountPath: /auth, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ .Values.backup.existingClaim | quote }}}
            - name: certs
              secret:
                secretName: {{ include "quorate.tlsSecret" . | quote }}
                items: [{key: ca.crt, path: ca.crt}]
            - name: auth
              secret: {secretName: {{ .Values.auth.existingSecret | quote }}}
{{- end }}
