# Three nodes on one machine: QUORATE_PASSWORD=... docker compose up --detach
# Clients use 127.0.0.1:7001 to 7003. The status pages are on ports 9001 to 9003.
name: quorate

x-container: &container
  image: ${QUORATE_IMAGE:-quorate:0.9.0}
  read_only: true
  cap_drop: [ALL]

x-node: &node
  <<: *container
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    certificates: {condition: service_completed_successfully}

x-settings: &settings
  QUORATE_CLUSTER: 1=node1:7379,2=node2:7379,3=node3:7379
  QUORATE_PEER_BIND: 0.0.0.0:7379
  QUORATE_PEER_TLS_CA: /certs/ca.crt
  QUORATE_PEER_TLS_CERT: /certs/node.crt
  QUORATE_PEER_TLS_KEY: /certs/node.key
  QUORATE_REQUIREPASS: ${QUORATE_PASSWORD:?choose a password for clients}

services:
  # Keeps the files that exist, so it changes nothing at later starts.
  certificates:
    <<: *container
    command: [cert, --dir, /certs, --host, node1, --host, node2, --host, node3]
    healthcheck: {disable: true}
    volumes: ["certs:/certs"]
  node1:
    <<: *node
    environment: {<<: *settings, QUORATE_NODE_ID: "1"}
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:9001:8379"]
    volumes: ["data1:/data", "certs:/certs:ro"]
  node2:
    <<: *node
    environment: {<<: *settings, QUORATE_NODE_ID: "2"}
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:9002:8379"]
    volumes: ["data2:/data", "certs:/certs:ro"]
  node3:
    <<: *node
    environment: {<<: *settings, QUORATE_NODE_ID: "3"}
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:9003:8379"]
    volumes: ["data3:/data", "certs:/certs:ro"]

volumes:
  certs:
  data1:
  data2:
  data3:
