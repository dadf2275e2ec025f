{{- /* The secrets that the values do not name. An upgrade keeps those that exist. */}}
{{- $generated := dict }}
{{- if not .Values.passwordSecret }}
{{- $_ := set $generated "password" (printf "password: %s" (randAlphaNum 32 | b64enc)) }}
{{- end }}
{{- if not .Values.tls.nodesSecret }}
{{- $_ := set $generated "nodes-tls" (include "quiver.certificate" (list (printf "*.%s" (include "quiver.domain" .)))) }}
{{- end }}
{{- if and .Values.tls.enabled (not .Values.tls.clientsSecret) }}
{{- $names := list "localhost" }}
{{- range $name := list .Release.Name (print .Release.Name "-streaming") }}
{{- $service := printf "%s.%s" $name $.Release.Namespace }}
{{- $names = concat $names (list $name $service (print $service ".svc") (print $service ".svc.cluster.local")) }}
{{- end }}
{{- $_ := set $generated "clients-tls" (include "quiver.certificate" $names) }}
{{- end }}
{{- range $suffix, $data := $generated }}
{{- $name := printf "%s-%s" $.Release.Name $suffix }}
{{- with lookup "v1" "Secret" $.Release.Namespace $name }}
{{- $data = toYaml .data }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "quiver.labels" $ | nindent 4 }}
data: {{- $data | nindent 2 }}
{{- end }}
