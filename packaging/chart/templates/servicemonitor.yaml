{{- if .Values.monitoring.serviceMonitor }}
{{- $follows := eq ((.Values.standby).mode | default "") "follow" }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "quire.name" . }}
  {{- include "quire.metadata" . | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "quire.labels" . | nindent 6 }}
      app.kubernetes.io/component: {{ $follows | ternary "standby" "headless" }}
  endpoints:
    {{- if $follows }}
    - port: http
      interval: {{ .Values.monitoring.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ printf "%s-standby" .Values.monitoring.job | quote }}}
    {{- else }}
    - port: https
      scheme: https
      interval: {{ .Values.monitoring.interval }}
      authorization:
        credentials: {name: {{ include "quire.secret" . | quote }}, key: monitor-token}
      tlsConfig:
        serverName: {{ include "quire.host" . }}
        ca:
          secret:
            name: {{ .Values.certManager.enabled | ternary (printf "%s-tls" (include "quire.name" .)) (include "quire.secret" .) | quote }}
            key: ca.crt
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ .Values.monitoring.job | quote }}}
        # Unlike its address, a pod's name survives a restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- end }}
{{- end }}
