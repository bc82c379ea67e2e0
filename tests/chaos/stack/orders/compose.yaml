# The ledger writes from the networks of these containers.
name: orders
x-encamp: {spread: true, backup: false}
services:
  db:
    image: ${REGISTRY}/official/postgres:17
    restart: unless-stopped
    environment: {POSTGRES_PASSWORD: secret, RELEASE: "${RELEASE}"}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: "pg_isready -h 127.0.0.1", interval: 5s, start_period: 60s}
  clerk:
    image: ${REGISTRY}/official/postgres:17
    restart: unless-stopped
    command: sleep 1003d
    init: true
    deploy: {replicas: 3}
    x-encamp: {stateless: true}
volumes: {data: {}}
