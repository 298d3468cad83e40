{{- $kafka := include "quire.kafka" . | fromYaml -}}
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
    {{- if $kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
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
    {{- if $kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
{{- if $kafka.externalDomain }}
{{- range $i := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "quire.name" $) $i }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-kafka
  {{- include "quire.metadata" $ | nindent 2 }}
  {{- with $kafka.service.annotations }}
  annotations: {{- toYaml . | replace "{host}" (printf "%s.%s" $pod $kafka.externalDomain) | nindent 4 }}
  {{- end }}
spec:
  type: {{ $kafka.service.type }}
  # The cluster names a broker to clients as soon as it is alive, which may be long before it is in sync.
  publishNotReadyAddresses: true
  selector: {{- include "quire.brokerLabels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - {name: kafka, port: 9092, targetPort: {{ $kafka.externalListener | ternary "kafka-external" "kafka" }}}
{{- end }}
{{- end }}
