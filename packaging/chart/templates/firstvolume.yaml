{{- if include "quire.offline" . }}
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
{{- end }}
