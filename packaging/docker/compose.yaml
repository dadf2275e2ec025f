# Three replicas that share a bucket, on one machine:
#
#   export QUIVER_PASSWORD=… S3_SECRET_KEY=…
#   docker compose -f packaging/docker/compose.yaml up --build --detach
name: quiver

x-image: &image
  image: quiver:0.3.0
  pull_policy: never

x-s3-keys: &s3-keys
  AWS_ACCESS_KEY_ID: quiver
  AWS_SECRET_ACCESS_KEY: ${S3_SECRET_KEY:?choose a key for the S3 server}

x-replica: &replica
  <<: *image
  restart: unless-stopped
  stop_grace_period: 2m
  depends_on:
    certificates: {condition: service_completed_successfully}
    bucket: {condition: service_completed_successfully}
  environment:
    <<: *s3-keys
    AWS_ENDPOINT_URL: http://s3:8333
    AWS_REGION: us-east-1
    QUIVER_OBJECT_STORE: s3://quiver/segments
    QUIVER_PASSWORD: ${QUIVER_PASSWORD:?choose a password for the role quiver}
    # By default, each of the three would take 60 % of the machine's memory.
    QUIVER_MEMORY_LIMIT: ${QUIVER_MEMORY_LIMIT:-2GB}
    QUIVER_JOIN: quiver1:7433,quiver2:7433,quiver3:7433
    QUIVER_RPC_CERT: /certificates/node.crt
    QUIVER_RPC_KEY: /certificates/node.key
    QUIVER_RPC_CA: /certificates/ca.crt

services:
  # Creates the certificate with which the replicas authenticate each other, unless it exists.
  certificates:
    <<: *image
    build: {context: ../.., dockerfile: packaging/docker/Dockerfile}
    entrypoint: [bash, -euc]
    command:
      - |
        cd /certificates
        [ -s node.crt ] && exit
        issue() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 "$$@"; }
        issue -subj /CN=quiver-nodes -keyout ca.key -out ca.crt
        issue -subj /CN=quiver -keyout node.key -out node.crt -CA ca.crt -CAkey ca.key \
          -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:quiver1,DNS:quiver2,DNS:quiver3
        rm ca.key
    volumes: ["certificates:/certificates"]

  s3:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    command: [server, -dir=/data, -ip=s3, -s3, -volume.max=0, -master.volumeSizeLimitMB=256]
    environment: *s3-keys
    volumes: ["s3:/data"]

  # Creates the bucket, unless it exists.
  bucket:
    image: chrislusf/seaweedfs:4.18
    depends_on: [s3]
    entrypoint: [sh, -c]
    command:
      - |
        run() { echo "$$1" | timeout 20 weed shell -master=s3:9333 -filer=s3:8888; }
        for attempt in $$(seq 60); do
          run s3.bucket.list | grep -qw quiver && exit
          run 's3.bucket.create -name quiver'
          sleep 1
        done
        exit 1

  quiver1:
    <<: *replica
    command: [start, "--rpc=quiver1:7433"]
    ports: ["127.0.0.1:5433:5433", "127.0.0.1:8433:8433"]
    volumes: ["quiver1:/data", "certificates:/certificates:ro"]

  quiver2:
    <<: *replica
    command: [start, "--rpc=quiver2:7433"]
    ports: ["127.0.0.1:5434:5433", "127.0.0.1:8434:8433"]
    volumes: ["quiver2:/data", "certificates:/certificates:ro"]

  quiver3:
    <<: *replica
    command: [start, "--rpc=quiver3:7433"]
    ports: ["127.0.0.1:5435:5433", "127.0.0.1:8435:8433"]
    volumes: ["quiver3:/data", "certificates:/certificates:ro"]

volumes:
  certificates:
  s3:
  quiver1:
  quiver2:
  quiver3:
