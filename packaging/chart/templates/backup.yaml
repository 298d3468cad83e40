{{- if and .Values.backup.enabled (not .Values.restore.enabled) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "quire.name" . }}-backup
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A retry resumes the interrupted backup.
      backoffLimit: 3
      template:
        metadata:
          labels:
            {{- include "quire.labels" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "quire.pod" . | nindent 10 }}
          automountServiceAccountToken: false
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "quire.container" . | nindent 14 }}
              args:
                - backup
                - create
                - /backup/{{ .Values.backup.directory }}
                - --keep={{ int .Values.backup.keep }}
                - --rate={{ .Values.backup.rate }}
              env:
                - name: CA_PIN
                  valueFrom:
                    secretKeyRef: {name: {{ include "quire.secret" . | quote }}, key: pin}
                - name: QUIRE_ADDR
                  value: quire://{{ include "quire.host" . }}:4600?pin=$(CA_PIN)
                - name: QUIRE_TOKEN
                  value: "@/etc/quire/secrets/backup-token"
              resources: {{- toYaml .Values.backup.resources | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: token, mountPath: /etc/quire/secrets, readOnly: true}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: {{ include "quire.backupClaim" . }}}
            - name: token
              secret:
                secretName: {{ include "quire.secret" . | quote }}
                defaultMode: 288 # 0440
                items:
                  - {key: backup-token, path: backup-token}
{{- end }}
