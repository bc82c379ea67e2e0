# An ordinary application, with encamp's defaults.
name: tickets
x-code: &code
  build: {context: ., args: {BASE: "${REGISTRY}/python:3"}}
x-server: &server
  <<: *code
  restart: unless-stopped
  depends_on:
    migrate: {condition: service_completed_successfully}
    queue: {condition: service_started}
services:
  api:
    <<: *server
    volumes: ["uploads:/uploads"]
    healthcheck: {test: "wget -qO- http://127.0.0.1:3000/", interval: 10s, start_period: 60s}
    x-encamp: {route: {host: tickets.example.com, port: 3000}}
  worker:
    <<: *server
    command: python /tickets.py worker
    stop_grace_period: 10m
  migrate:
    <<: *code
    command: sleep 2
    depends_on:
      db: {condition: service_healthy}
  db:
    image: ${REGISTRY}/postgres:17
    restart: unless-stopped
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck: {test: "pg_isready -h 127.0.0.1", interval: 10s, start_period: 60s}
  queue:
    image: ${REGISTRY}/redis:7
    command: redis-server --appendonly yes --protected-mode no
    restart: unless-stopped
    volumes: ["queue:/data"]
volumes: {uploads: {}, db: {}, queue: {}}
