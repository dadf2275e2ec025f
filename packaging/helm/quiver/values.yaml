image:
  # Build the image with packaging/docker/Dockerfile, and push it to a registry of your own.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullSecrets: []

# A secret with the key `password`, for the role quiver. By default, the chart generates one.
passwordSecret: ""

bucket:
  # Where the segments are stored, such as s3://bucket/prefix. Without it, each replica keeps all of them on its volume.
  # With `durability: bucket` among the options below, commits wait until they are in the bucket, too.
  url: ""
  # A secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and AWS_ENDPOINT_URL.
  credentialsSecret: ""

tls:
  # Whether clients have to use TLS. Nodes always use it between each other.
  enabled: true
  # A secret with tls.crt and tls.key for clients. By default, the chart generates one for RELEASE.NAMESPACE.svc and
  # RELEASE-streaming.NAMESPACE.svc.
  clientsSecret: ""
  # A secret with tls.crt, tls.key and ca.crt for the nodes. The certificate must be valid for servers and clients, and for
  # *.RELEASE-nodes.NAMESPACE.svc. By default, the chart generates one.
  nodesSecret: ""

# Flags of `quiver start` for all nodes, such as `archive: s3://bucket/archive`. A list repeats its flag.
# Each role below can override them.
options:
  log-format: json

# Before you lower the count, remove the last replicas with quiver.remove_node.
replicas:
  count: 3
  storage: 100Gi
  storageClass: ""
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  options: {}
  nodeSelector: {}
  tolerations: []

# Streaming nodes need a bucket. They serve the clients of the service RELEASE-streaming, and never vote.
# Before you lower the count, remove the last ones with quiver.remove_node.
streamingNodes:
  count: 0
  storage: 100Gi
  storageClass: ""
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  options: {}
  nodeSelector: {}
  tolerations: []

# Query nodes and data nodes need a bucket. Their volumes hold only a cache.
queryNodes:
  count: 0
  storage: 100Gi
  storageClass: ""
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  options: {}
  nodeSelector: {}
  tolerations: []

dataNodes:
  count: 0
  storage: 100Gi
  storageClass: ""
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  options: {}
  nodeSelector: {}
  tolerations: []

service:
  type: ClusterIP
  annotations: {}

# An existing service account, for example one that has access to the bucket.
serviceAccountName: ""

# Further labels of all pods, such as the one for Azure's workload identity.
podLabels: {}

# Further volumes of all pods and their mounts, in Kubernetes's form, for example for files to import or a CA certificate.
extraVolumes: []
extraVolumeMounts: []

podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "8433"
