# Three nodes of one database. Needs two secrets first:
#
#   kubectl create secret generic quiver-password --from-literal=password=…
#   kubectl create secret generic quiver-nodes --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#
# The certificate is good for servers and clients, and for the names *.quiver.<namespace>.svc.
apiVersion: v1
kind: Service
metadata:
  name: quiver
  labels: {app: quiver}
spec:
  # A name for each node, also for one that is not ready: it finds the others by theirs.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: quiver}
  ports:
    - {name: nodes, port: 7433}
---
apiVersion: v1
kind: Service
metadata:
  name: quiver-sql
  labels: {app: quiver}
spec:
  # Clients connect here, and reach any node that is ready.
  selector: {app: quiver}
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quiver
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: quiver}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quiver
spec:
  serviceName: quiver
  replicas: 3
  # A node is ready once a leader is elected, for which others have to run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: quiver}
  template:
    metadata:
      labels: {app: quiver}
    spec:
      # The preStop hook waits for up to 1,800 seconds. Then SIGTERM hands the lead over, and running statements have 30 seconds.
      terminationGracePeriodSeconds: 2100
      securityContext: {runAsNonRoot: true, runAsUser: 999, fsGroup: 999}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: quiver}
      containers:
        - name: quiver
          image: quiver:0.3.0
          args:
            - start
            - --data-dir=/data/quiver
            - --listen=0.0.0.0:5433
            - --http=0.0.0.0:8433
            - --rpc=$(POD_NAME).quiver.$(NAMESPACE).svc:7433
            - --join=quiver-0.quiver.$(NAMESPACE).svc:7433,quiver-1.quiver.$(NAMESPACE).svc:7433,quiver-2.quiver.$(NAMESPACE).svc:7433
            - --rpc-cert=/certificates/tls.crt
            - --rpc-key=/certificates/tls.key
            - --rpc-ca=/certificates/ca.crt
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: QUIVER_PASSWORD
              valueFrom: {secretKeyRef: {name: quiver-password, key: password}}
          ports:
            - {name: postgresql, containerPort: 5433}
            - {name: http, containerPort: 8433}
            - {name: nodes, containerPort: 7433}
          lifecycle:
            # A pod is ready before it has caught up, and a rollout then ends the next one. That one keeps running until /readyz says that the
            # cluster can go on without it. It then serves the clients that balancers still send for some seconds. The image needs bash.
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
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            requests: {cpu: "2", memory: 8Gi}
            limits: {memory: 8Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certificates, mountPath: /certificates, readOnly: true}
      volumes:
        - name: certificates
          # Keys that others may read are refused.
          secret: {secretName: quiver-nodes, defaultMode: 0400}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
