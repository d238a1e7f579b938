# Three nodes of one cluster on one machine. Build the image first, see Containerfile. Then:
#   DENAMO_SECRET=$(cat cluster.secret) docker compose -f cli/conf/compose.yaml up
x-node: &node
  image: denamo
  restart: unless-stopped
  mem_limit: 1280m
  environment:
    DENAMO_MEMORY: "1024"
    DENAMO_SECRET: ${DENAMO_SECRET:?is the text of a file that "denamo secret new" makes}
    DENAMO_SEEDS: node1:3001,node2:3001,node3:3001
    DENAMO_RESP_PORT: "6379"
    DENAMO_RESP_HOST: 0.0.0.0
    DENAMO_RESP_PLAINTEXT: "true" # only this machine and its containers reach the Redis ports

services:
  node1:
    <<: *node
    command: server --advertise node1:3001
    volumes: ["node1:/var/lib/denamo"]
    ports: ["127.0.0.1:6380:6379"]
  node2:
    <<: *node
    command: server --advertise node2:3001
    volumes: ["node2:/var/lib/denamo"]
    ports: ["127.0.0.1:6381:6379"]
  node3:
    <<: *node
    command: server --advertise node3:3001
    volumes: ["node3:/var/lib/denamo"]
    ports: ["127.0.0.1:6382:6379"]

volumes:
  node1:
  node2:
  node3:
