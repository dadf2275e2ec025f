{{- define "quiver.labels" -}}
app.kubernetes.io/name: quiver
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The domain in which each pod has its name. */}}
{{- define "quiver.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The addresses of the first three replicas. Further replicas leave the list as it is, so adding them restarts no pod. */}}
{{- define "quiver.join" -}}
{{- range $number := until (int (min 3 .Values.replicas.count)) }}
{{- if $number }},{{ end }}{{ $.Release.Name }}-replica-{{ $number }}.{{ include "quiver.domain" $ }}:7433
{{- end }}
{{- end }}

{{/* The data of a secret with a certificate for a list of names, from an authority of its own. */}}
{{- define "quiver.certificate" -}}
{{- $authority := genCA "quiver-ca" 3650 }}
{{- $certificate := genSignedCert "quiver" nil . 3650 $authority -}}
ca.crt: {{ b64enc $authority.Cert }}
tls.crt: {{ b64enc $certificate.Cert }}
tls.key: {{ b64enc $certificate.Key }}
{{- end }}
