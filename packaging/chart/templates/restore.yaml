{{- if .Values.restore.enabled }}
{{- $name := include "quire.name" . }}
{{- $inBucket := or .Values.restore.fromBucket .Values.restore.url }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  # A retry resumes the interrupted restore. The command rejects a volume that has a broker's data.
  backoffLimit: 3
  template:
    metadata:
      labels:
        {{- include "quire.labels" . | nindent 8 }}
        app.kubernetes.io/component: restore
    spec:
      {{- include "quire.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "quire.container" . | nindent 10 }}
          args:
            {{- if .Values.restore.fromBucket }}
            - bucket
            - recover
            - --no-start
            - {{ required "restore.fromBucket needs bucket.url" (.Values.bucket).url | printf "--bucket=%s" | quote }}
            {{- with .Values.restore.owner }}
            - --owner={{ . }}
            {{- end }}
            {{- else }}
            - backup
            - restore
            - {{ .Values.restore.url | default (printf "/backup/%s" .Values.restore.directory) | quote }}
            {{- end }}
            - --data=/data/quire
            {{- with .Values.restore.backup }}
            - {{ printf "--%s=%s" (empty $.Values.restore.fromBucket | ternary "backup" "manifest") . | quote }}
            {{- end }}
          {{- if or .Values.restore.keySecret $inBucket }}
          env:
            {{- with .Values.restore.keySecret }}
            - name: QUIRE_BACKUP_KEY
              valueFrom:
                secretKeyRef: {name: {{ . | quote }}, key: backup-key}
            {{- end }}
            {{- if $inBucket }}
            {{- include "quire.bucketEnv" . | nindent 12 }}
            {{- end }}
          {{- end }}
          resources: {{- toYaml .Values.backup.resources | nindent 12 }}
          volumeMounts:
            {{- if $inBucket }}
            {{- include "quire.bucketMount" . | nindent 12 }}
            {{- else }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            - {name: data, mountPath: /data}
      volumes:
        {{- if $inBucket }}
        {{- include "quire.bucketVolume" . | nindent 8 }}
        {{- else }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ include "quire.backupClaim" . }}}
        {{- end }}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
{{- end }}
