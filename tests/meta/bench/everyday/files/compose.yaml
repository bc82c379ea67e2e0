name: shop

x-service: &service
  image: web:1
  restart: unless-stopped
  environment:
    VERSION: "$version"
  healthcheck:
    test: [CMD, wget, -qO, /dev/null, "127.0.0.1:8080"]
    $interval
    timeout: 5s

services:
  db:
    <<: *service
    ports: ["8001:8080"]
    volumes: ["data:/data"]
  cache:
    <<: *service
    ports: ["8002:8080"]
  queue:
    <<: *service
    ports: ["8003:8080"]
  api:
    <<: *service
    ports: ["8004:8080"]
    depends_on:
      db: {condition: service_healthy}
      cache: {condition: service_started}
  worker:
    <<: *service
    ports: ["8005:8080"]
    depends_on:
      db: {condition: service_healthy}
      queue: {condition: service_healthy}
  web:
    <<: *service
    ports: ["8006:8080"]
    depends_on: [api]

volumes:
  data:
