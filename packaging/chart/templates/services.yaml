apiVersion: v1
kind: Service
metadata:
  name: {{ include "quire.name" . }}
  {{- include "quire.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "quire.brokerLabels" . | nindent 4 }}
  ports:
    - {name: native, port: 4600, targetPort: native}
    - {name: https, port: 4680, targetPort: http}
    {{- if .Values.redis.enabled }}
    - {name: redis, port: 6379, targetPort: redis}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quire.name" . }}-headless
  {{- include "quire.metadata" . | nindent 2 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  # Brokers must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "quire.brokerLabels" . | nindent 4 }}
  ports:
    - {name: native, port: 4600, targetPort: native}
    - {name: peer, port: 4601, targetPort: peer}
    - {name: https, port: 4680, targetPort: http}
