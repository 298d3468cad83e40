{{- if and .Values.backup.enabled (not (include "quire.offline" .)) }}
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
                - {{ .Values.backup.url | default (printf "/backup/%s" .Values.backup.directory) | quote }}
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
                {{- if .Values.backup.url }}
                {{- include "quire.bucketEnv" . | nindent 16 }}
                {{- end }}
              resources: {{- toYaml .Values.backup.resources | nindent 16 }}
              volumeMounts:
                {{- if .Values.backup.url }}
                {{- include "quire.bucketMount" . | nindent 16 }}
                {{- else }}
                - {name: backup, mountPath: /backup}
                {{- end }}
                - {name: token, mountPath: /etc/quire/secrets, readOnly: true}
          volumes:
            {{- if .Values.backup.url }}
            {{- include "quire.bucketVolume" . | nindent 12 }}
            {{- else }}
            - name: backup
              persistentVolumeClaim: {claimName: {{ include "quire.backupClaim" . }}}
            {{- end }}
            - name: token
              secret:
                secretName: {{ include "quire.secret" . | quote }}
                defaultMode: 288 # 0440
                items:
                  - {key: backup-token, path: backup-token}
{{- end }}
