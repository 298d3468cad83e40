{{- if .Values.restore.enabled }}
{{- $name := include "quire.name" . }}
# The StatefulSet uses this claim for its first pod, because it has the name that the StatefulSet would give it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  {{- include "quire.metadata" . | nindent 2 }}
    app.kubernetes.io/component: broker
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "quire.dataClaim" . | nindent 2 }}
---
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
            - backup
            - restore
            - /backup/{{ .Values.restore.directory }}
            - --data=/data/quire
            {{- with .Values.restore.backup }}
            - {{ printf "--backup=%s" . | quote }}
            {{- end }}
          {{- with .Values.restore.keySecret }}
          env:
            - name: QUIRE_BACKUP_KEY
              valueFrom:
                secretKeyRef: {name: {{ . | quote }}, key: backup-key}
          {{- end }}
          resources: {{- toYaml .Values.backup.resources | nindent 12 }}
          volumeMounts:
            - {name: backup, mountPath: /backup}
            - {name: data, mountPath: /data}
      volumes:
        - name: backup
          persistentVolumeClaim: {claimName: {{ include "quire.backupClaim" . }}}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
{{- end }}
