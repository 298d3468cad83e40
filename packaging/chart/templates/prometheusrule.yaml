{{- if .Values.monitoring.prometheusRule }}
{{- /* In the repository, files/alerts.yaml is a symbolic link to packaging/alerts.yaml. */}}
{{- $alerts := .Files.Get "files/alerts.yaml" | replace `job="quire"` (printf "job=%q" .Values.monitoring.job) | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "quire.name" . }}
  {{- include "quire.metadata" . | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups: {{- required "files/alerts.yaml has no rules: replace it with packaging/alerts.yaml" $alerts.groups | toYaml | nindent 4 }}
{{- end }}
