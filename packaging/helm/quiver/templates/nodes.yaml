{{- /* A StatefulSet for each role. Query and data nodes need stable names too, for their certificate and to reuse their caches. */}}
{{- if lt (int .Values.replicas.count) 1 }}
{{- fail "replicas.count must be at least 1" }}
{{- end }}
{{- range $role, $nodes := dict "replica" .Values.replicas "streaming" .Values.streamingNodes "query" .Values.queryNodes "data" .Values.dataNodes }}
{{- if int $nodes.count }}
{{- $isReplica := eq $role "replica" }}
{{- $hasClients := or $isReplica (eq $role "streaming") }}
{{- $hasTls := and $hasClients $.Values.tls.enabled }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "quiver.labels" $) $role }}
{{- if not (or $isReplica $.Values.bucket.url) }}
{{- fail (printf "%s nodes need bucket.url" $role) }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $labels | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
  labels: {{- $labels | nindent 4 }}
spec:
  serviceName: {{ $.Release.Name }}-nodes
  replicas: {{ $nodes.count }}
  # No node is ready until a majority of the replicas runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{ toJson (merge (fromYaml $labels) $.Values.podLabels) }}
      annotations: {{ toJson $.Values.podAnnotations }}
    spec:
      terminationGracePeriodSeconds: {{ ternary 2100 30 $isReplica }}
      enableServiceLinks: false
      serviceAccountName: {{ $.Values.serviceAccountName | default "default" }}
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      nodeSelector: {{ toJson $nodes.nodeSelector }}
      tolerations: {{ toJson $nodes.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- $labels | nindent 20 }}
      containers:
        - name: quiver
          image: "{{ required "image.repository is required" $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
          args:
            - start
            - --role={{ $role }}
            - --rpc=$(POD_NAME).{{ include "quiver.domain" $ }}:7433
            - --join={{ include "quiver.join" $ }}
            - --rpc-cert=/certificates/nodes/tls.crt
            - --rpc-key=/certificates/nodes/tls.key
            - --rpc-ca=/certificates/nodes/ca.crt
            {{- with $.Values.bucket.url }}
            - {{ print "--object-store=" . | quote }}
            {{- end }}
            {{- if $hasTls }}
            - --tls-cert=/certificates/clients/tls.crt
            - --tls-key=/certificates/clients/tls.key
            - --hba=/etc/quiver/hba.conf
            {{- end }}
            {{- range $flag, $value := mergeOverwrite (deepCopy $.Values.options) $nodes.options }}
            {{- range $item := kindIs "slice" $value | ternary $value (list $value) }}
            - {{ printf "--%s=%s" $flag (kindIs "string" $item | ternary $item (toJson $item)) | quote }}
            {{- end }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if $hasClients }}
            - name: QUIVER_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ $.Values.passwordSecret | default (print $.Release.Name "-password") }}
                  key: password
            {{- end }}
          {{- with $.Values.bucket.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: http, containerPort: 8433}
            - {name: nodes, containerPort: 7433}
          {{- if $hasClients }}
            - {name: postgresql, containerPort: 5433}
          {{- end }}
          {{- if $isReplica }}
          lifecycle:
            # A pod is ready before it has caught up, so the next pod of a rollout waits here until the cluster can do without it.
            preStop:
              exec:
                command:
                  - /bin/bash
                  - -c
                  - |
                    while (( SECONDS < 1800 )) && exec 3<>/dev/tcp/127.0.0.1/8433; do
                      printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3
                      read -r -d '' -t 5 -u 3 answer
                      case $answer in
                        *'may restart: no, no other node can take over'*) break ;;
                        *'may restart: no'* | '') sleep 1 ;;
                        *) break ;;
                      esac
                    done
                    sleep 10
          {{- end }}
          # There is no liveness probe, because the port opens only after the log has been replayed, and a failed node exits by itself.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources: {{ toJson $nodes.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: nodes-tls, mountPath: /certificates/nodes, readOnly: true}
            {{- if $hasTls }}
            - {name: clients-tls, mountPath: /certificates/clients, readOnly: true}
            - {name: hba, mountPath: /etc/quiver, readOnly: true}
            {{- end }}
            {{- range $.Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        # The server refuses keys that other users may read.
        - name: nodes-tls
          secret:
            secretName: {{ $.Values.tls.nodesSecret | default (print $.Release.Name "-nodes-tls") }}
            defaultMode: 0440
        {{- if $hasTls }}
        - name: clients-tls
          secret:
            secretName: {{ $.Values.tls.clientsSecret | default (print $.Release.Name "-clients-tls") }}
            defaultMode: 0440
        - name: hba
          configMap: {name: {{ $.Release.Name }}-hba}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $nodes.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ quote $nodes.storage }}}}
{{- end }}
{{- end }}
