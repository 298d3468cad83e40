{{- if .Values.monitoring.prometheusRule }}
{{- /* In the repository, files/alerts.yaml is a symbolic link to packaging/alerts.yaml. */}}
{{- $text := .Files.Get "files/alerts.yaml" }}
{{- if eq ((.Values.standby).mode | default "") "follow" }}
{{- /* A pod that is pending or deleted is not a target, so it has no series. */}}
{{- $text = replace `up{job="quire-standby"} == 0` `absent(up{job="quire-standby"} == 1)` $text }}
{{- end }}
{{- $alerts := replace `job="quire` (printf `job="%s` .Values.monitoring.job) $text | fromYaml }}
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
