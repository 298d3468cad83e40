{{- $name := include "quire.name" . -}}
{{- $kafka := include "quire.kafka" . | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  replicas: {{ include "quire.offline" . | empty | ternary .Values.replicas 0 }}
  serviceName: {{ $name }}-headless
  # No broker is ready without the others, so they must not wait for each other to start.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels: {{- include "quire.brokerLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quire.brokerLabels" . | nindent 8 }}
      annotations:
        checksum/settings: {{ toYaml .Values.settings | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "quire.pod" . | nindent 6 }}
      automountServiceAccountToken: {{ .Values.automountServiceAccountToken }}
      # A broker hands over its ranges and stops within 10 seconds.
      terminationGracePeriodSeconds: 30
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.hosts "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "quire.brokerLabels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "quire.brokerLabels" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{- include "quire.brokerLabels" . | nindent 14 }}
      containers:
        - name: quire
          {{- include "quire.container" . | nindent 10 }}
          args: [serve]
          # Variables instead of flags, so that `quire config show` in the pod prints what the broker uses.
          env:
            - name: QUIRE_NODE
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # Empty unless Kubernetes copies the topology labels of a node to its pods.
            - name: POD_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- $managed := dict
              "config" "/etc/quire/config/quire.yaml"
              "data" "/data/quire"
              "listen" ":4600"
              "peer" ":4601"
              "http" ":4680"
              "redis" (.Values.redis.enabled | ternary ":6379" "off")
              "kafka" ($kafka.enabled | ternary ":9092" "off")
              "kafka-advertise" (printf "$(QUIRE_NODE).%s" ($kafka.externalListener | ternary "" $kafka.externalDomain | default (include "quire.podDomain" .)))
              "advertise" (printf "$(QUIRE_NODE).%s" (include "quire.podDomain" .))
              "join" (include "quire.join" .)
              "attr" "zone=$(POD_ZONE)"
              "insecure" "false"
              "secret-file" "/etc/quire/secrets/secret"
              "ca-keypair-file" "/etc/quire/secrets/ca-keypair.pem"
              "admin-token-file" "/etc/quire/secrets/admin-token"
              "monitor-token-file" "/etc/quire/secrets/monitor-token"
              "backup-token-file" "/etc/quire/secrets/backup-token"
            }}
            {{- if .Values.certManager.enabled }}
            {{- $managed = merge $managed (dict "tls-cert" "/etc/quire/tls/tls.crt" "tls-key" "/etc/quire/tls/tls.key") }}
            {{- end }}
            {{- if $kafka.externalListener }}
            {{- $managed = merge $managed (dict "kafka-external" ":9093" "kafka-external-advertise" (printf "$(QUIRE_NODE).%s:9092" $kafka.externalDomain)) }}
            {{- end }}
            {{- range $key, $_ := .Values.settings }}
            {{- if or (hasKey $managed $key) (eq $key "node") }}
            {{- fail (printf "settings.%s is set by the chart: remove it" $key) }}
            {{- end }}
            {{- if has $key (list "bucket" "bucket-endpoint" "bucket-region" "bucket-credentials-file" "bucket-use-role") }}
            {{- fail (printf "settings.%s is set by the chart: use the values under bucket" $key) }}
            {{- end }}
            {{- end }}
            {{- range $key, $value := $managed }}
            - name: QUIRE_{{ $key | upper | replace "-" "_" }}
              value: {{ $value | quote }}
            {{- end }}
            {{- with (.Values.bucket).url }}
            - {name: QUIRE_BUCKET, value: {{ . | quote }}}
            {{- include "quire.bucketEnv" $ | nindent 12 }}
            {{- end }}
          ports:
            - {name: native, containerPort: 4600}
            - {name: peer, containerPort: 4601}
            - {name: http, containerPort: 4680}
            {{- if .Values.redis.enabled }}
            - {name: redis, containerPort: 6379}
            {{- end }}
            {{- if $kafka.enabled }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- if $kafka.externalListener }}
            - {name: kafka-external, containerPort: 9093}
            {{- end }}
          # Waiting for its own replicas is a startup probe, because it must hold up a rollout once but never take a
          # serving broker out of the service. Recovering or copying a large volume may take up to a week.
          startupProbe:
            httpGet: {port: http, path: {{ .Values.waitForSync | ternary "/readyz?in-sync=node" "/healthz" | quote }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 302400
          readinessProbe:
            httpGet: {port: http, path: /readyz}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {port: http, path: /healthz}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/quire/config, readOnly: true}
            - {name: secrets, mountPath: /etc/quire/secrets, readOnly: true}
            {{- if .Values.certManager.enabled }}
            - {name: tls, mountPath: /etc/quire/tls, readOnly: true}
            {{- end }}
            {{- if (.Values.bucket).url }}
            {{- include "quire.bucketMount" . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: secrets
          secret:
            secretName: {{ include "quire.secret" . | quote }}
            defaultMode: 288 # 0440
        {{- if .Values.certManager.enabled }}
        - name: tls
          secret:
            secretName: {{ $name }}-tls
            defaultMode: 288
        {{- end }}
        {{- if (.Values.bucket).url }}
        {{- include "quire.bucketVolume" . | nindent 8 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    # The API server adds these two fields, and tools such as Argo CD would report that as a difference.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec: {{- include "quire.dataClaim" . | nindent 8 }}
