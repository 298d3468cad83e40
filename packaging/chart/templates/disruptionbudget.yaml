apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "quire.name" . }}
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  # With three replicas per range, any two brokers may hold the majority of one.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quire.brokerLabels" . | nindent 6 }}
