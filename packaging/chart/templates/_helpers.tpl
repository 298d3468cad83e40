{{/* The prefix of all names. A CronJob's name, which adds "-backup", may have 52 characters. */}}
{{- define "quire.name" -}}
{{- $name := contains "quire" .Release.Name | ternary .Release.Name (printf "%s-quire" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 44 | trimSuffix "-" -}}
{{- end }}

{{- define "quire.secret" -}}
{{ .Values.existingSecret | default (include "quire.name" .) }}
{{- end }}

{{/* The DNS name of the service for clients. */}}
{{- define "quire.host" -}}
{{ include "quire.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The domain in which each broker has a DNS name. */}}
{{- define "quire.podDomain" -}}
{{ include "quire.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Only the first three brokers are listed, so that scaling beyond three restarts none. */}}
{{- define "quire.join" -}}
{{- range $i := until (int (min 3 .Values.replicas)) -}}
{{ if $i }},{{ end }}{{ include "quire.name" $ }}-{{ $i }}.{{ include "quire.podDomain" $ }}:4601
{{- end -}}
{{- end }}

{{- define "quire.labels" -}}
app.kubernetes.io/name: quire
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the brokers, but not the pods of the jobs. */}}
{{- define "quire.brokerLabels" -}}
{{ include "quire.labels" . }}
app.kubernetes.io/component: broker
{{- end }}

{{/* The namespace and labels of an object. Further labels may follow. */}}
{{- define "quire.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "quire.labels" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "quire.pod" -}}
# Service links are variables named after services, which could be mistaken for QUIRE_ settings.
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ . | quote }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "quire.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* Not empty while a restore or a standby has the first broker's volume. No broker runs then. */}}
{{- define "quire.offline" -}}
{{ if or .Values.restore.enabled (.Values.standby).mode }}true{{ end }}
{{- end }}

{{/* A job's arguments cannot be changed, so each kind of promotion has its own name. */}}
{{- define "quire.promoteJob" -}}
{{ include "quire.name" . }}-promote{{ if .Values.standby.drill }}-drill{{ else if .Values.standby.acceptLoss }}-forced{{ end }}
{{- end }}

{{- define "quire.dataClaim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.size | quote }}
{{- end }}

{{- define "quire.backupClaim" -}}
{{ required "backup.claim must name the PersistentVolumeClaim for backups, unless they are in a bucket" .Values.backup.claim | quote }}
{{- end }}

{{/* The variables, the mount and the volume with which a container reaches a bucket. */}}
{{- define "quire.bucketEnv" -}}
{{- $bucket := .Values.bucket | default dict -}}
{{- if $bucket.credentialsSecret -}}
- {name: QUIRE_BUCKET_CREDENTIALS_FILE, value: /etc/quire/bucket/credentials}
{{- else if $bucket.useRole -}}
- {name: QUIRE_BUCKET_USE_ROLE, value: "true"}
{{- else -}}
{{- fail "a bucket needs bucket.credentialsSecret or bucket.useRole" -}}
{{- end }}
{{- with $bucket.endpoint }}
- {name: QUIRE_BUCKET_ENDPOINT, value: {{ . | quote }}}
{{- end }}
{{- with $bucket.region }}
- {name: QUIRE_BUCKET_REGION, value: {{ . | quote }}}
{{- end }}
{{- end }}

{{- define "quire.bucketMount" -}}
{{- if (.Values.bucket).credentialsSecret -}}
- {name: bucket, mountPath: /etc/quire/bucket, readOnly: true}
{{- end }}
{{- end }}

{{- define "quire.bucketVolume" -}}
{{- with (.Values.bucket).credentialsSecret -}}
- name: bucket
  secret:
    secretName: {{ . | quote }}
    defaultMode: 288 # 0440
{{- end }}
{{- end }}

{{/* Converts a Kubernetes quantity, such as 500m or 2Gi, to a plain number. */}}
{{- define "quire.amount" -}}
{{- $units := dict "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
  "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) -}}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit | default 1) -}}
{{- end }}

{{- /* The values under kafka, as YAML. An upgrade with --reuse-values from an older chart has none. */ -}}
{{- define "quire.kafka" -}}
{{- $defaults := dict "enabled" false "externalDomain" "" "externalListener" false "service" (dict "type" "LoadBalancer") -}}
{{- toYaml (mergeOverwrite $defaults (.Values.kafka | default dict)) -}}
{{- end -}}
