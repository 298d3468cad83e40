apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quire.name" . }}
  {{- include "quire.metadata" . | nindent 2 }}
data:
  quire.yaml: | {{- toYaml .Values.settings | nindent 4 }}
