{{- /* Checks that values.schema.json cannot express. This file renders no object. */ -}}

{{- $name := include "quire.name" . -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) -}}
{{- fail (printf "%q is not a valid name for a Service, which must start with a letter and have no dots: choose another release name, or set fullnameOverride" $name) -}}
{{- end -}}

{{- range $path, $resources := dict "resources" .Values.resources "backup.resources" (.Values.backup.resources | default dict) -}}
{{- range $resource, $limit := $resources.limits -}}
{{- $request := get ($resources.requests | default dict) $resource -}}
{{- if and $request $limit (gt (include "quire.amount" $request | float64) (include "quire.amount" $limit | float64)) -}}
{{- fail (printf "%s.requests.%s (%v) exceeds %s.limits.%s (%v): lower the request too" $path $resource $request $path $resource $limit) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- $budget := get (.Values.settings | default dict) "memory" | default "auto" | toString -}}
{{- $limit := .Values.resources.limits.memory -}}
{{- if and (ne $budget "auto") (gt (include "quire.amount" (trimSuffix "B" $budget) | float64) (include "quire.amount" $limit | float64)) -}}
{{- fail (printf "settings.memory (%s) exceeds resources.limits.memory (%v): raise the limit, or remove the setting to use 80%% of it" $budget $limit) -}}
{{- end -}}

{{- if and (.Values.kafka).externalDomain (not (.Values.kafka).enabled) -}}
{{- fail "kafka.externalDomain needs kafka.enabled" -}}
{{- end -}}

{{- if and (.Values.kafka).externalListener (not (.Values.kafka).externalDomain) -}}
{{- fail "kafka.externalListener needs kafka.externalDomain" -}}
{{- end -}}

{{- if and (.Values.standby).mode .Values.restore.enabled -}}
{{- fail "standby.mode and restore.enabled both use the first broker's volume: set only one" -}}
{{- end -}}
