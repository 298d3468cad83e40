{{- if .Values.certManager.enabled }}
{{- $name := include "quire.name" . }}
{{- $_ := required "certManager.issuerRef.name must name the issuer" .Values.certManager.issuerRef.name }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  secretName: {{ $name }}-tls
  issuerRef: {{- toYaml .Values.certManager.issuerRef | nindent 4 }}
  dnsNames:
    - {{ $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ include "quire.host" . }}
    - "*.{{ include "quire.podDomain" . }}"
    {{- with (.Values.kafka).externalDomain }}
    - "*.{{ . }}"
    {{- end }}
    {{- range .Values.certManager.dnsNames }}
    - {{ . | quote }}
    {{- end }}
{{- end }}
