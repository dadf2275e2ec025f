# Clients reach any replica that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quiver.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "quiver.labels" . | nindent 4 }}
    app.kubernetes.io/component: replica
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
{{- if int .Values.streamingNodes.count }}
---
# Clients that load data reach any streaming node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-streaming
  labels: {{- include "quiver.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "quiver.labels" . | nindent 4 }}
    app.kubernetes.io/component: streaming
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
{{- end }}
---
# Nodes find each other by name before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "quiver.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quiver.labels" . | nindent 4 }}
  ports:
    - {name: nodes, port: 7433}
    - {name: http, port: 8433}
