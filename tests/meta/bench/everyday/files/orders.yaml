name: orders
x-encamp: {spread: true}
services:
  db:
    image: postgres:17
    restart: unless-stopped
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    x-encamp: {postgres: {standby: 1}}
  clerk:
    image: postgres:17
    restart: unless-stopped
    command: $clerk
    init: true
    deploy: {replicas: 3}
    x-encamp: {stateless: true}
volumes: {data: {}}
