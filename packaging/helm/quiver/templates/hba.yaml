{{- if .Values.tls.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-hba
  labels: {{- include "quiver.labels" . | nindent 4 }}
data:
  hba.conf: |
    hostssl all all all scram-sha-256
{{- end }}
