{{- /* The pod of the follower or of the promotion. Both use the first broker's volume. */}}
{{- define "quire.standbyPod" -}}
{{- $standby := .Values.standby -}}
{{- $follows := eq $standby.mode "follow" -}}
metadata:
  labels:
    {{- include "quire.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $follows | ternary "standby" "promote" }}
spec:
  {{- include "quire.pod" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: {{ $follows | ternary "Always" "Never" }}
  containers:
    - name: {{ $standby.mode }}
      {{- include "quire.container" . | nindent 6 }}
      args:
        - standby
        - {{ $standby.mode }}
        {{- if $follows }}
        - {{ required "standby.source must name the primary's bucket or its backups" $standby.source | quote }}
        - --http=:4680
        {{- range $standby.followArgs }}
        - {{ . | quote }}
        {{- end }}
        {{- else }}
        {{- if $standby.acceptLoss }}
        - --accept-loss
        {{- end }}
        {{- if $standby.drill }}
        - --drill
        {{- end }}
        {{- end }}
        - --data=/data/quire
      env:
        {{- include "quire.bucketEnv" . | nindent 8 }}
        {{- with $standby.keySecret }}
        - name: QUIRE_BACKUP_KEY
          valueFrom:
            secretKeyRef: {name: {{ . | quote }}, key: backup-key}
        {{- end }}
      {{- if $follows }}
      ports:
        - {name: http, containerPort: 4680}
      # Opening a large volume may take long.
      startupProbe:
        httpGet: {port: http, path: /healthz}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 1800
      readinessProbe:
        httpGet: {port: http, path: /readyz}
        timeoutSeconds: 5
      livenessProbe:
        httpGet: {port: http, path: /healthz}
        timeoutSeconds: 5
        failureThreshold: 6
      {{- end }}
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        {{- include "quire.bucketMount" . | nindent 8 }}
        - {name: data, mountPath: /data}
  volumes:
    {{- include "quire.bucketVolume" . | nindent 4 }}
    - name: data
      persistentVolumeClaim: {claimName: data-{{ include "quire.name" . }}-0}
{{- end }}

{{- $name := include "quire.name" . }}
{{- $mode := (.Values.standby).mode | default "" }}
{{- if eq $mode "follow" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-standby
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  replicas: 1
  # Only one process can use the volume.
  strategy: {type: Recreate}
  # The pod is not ready before its first copy is complete.
  progressDeadlineSeconds: 604800
  selector:
    matchLabels:
      {{- include "quire.labels" . | nindent 6 }}
      app.kubernetes.io/component: standby
  template: {{- include "quire.standbyPod" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-standby
  {{- include "quire.metadata" . | nindent 2 }}
    app.kubernetes.io/component: standby
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "quire.labels" . | nindent 4 }}
    app.kubernetes.io/component: standby
  ports:
    - {name: http, port: 4680, targetPort: http}
{{- else if eq $mode "promote" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "quire.promoteJob" . }}
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  # The first attempt fails if the follower still has the directory's lock. A retry also resumes an interrupted promotion.
  backoffLimit: 3
  template: {{- include "quire.standbyPod" . | nindent 4 }}
{{- end }}
