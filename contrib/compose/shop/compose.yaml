services:
  db:
    image: ${REDIS_IMAGE:-redis:7}
    command: redis-server --appendonly yes --appendfsync always
    volumes:
      - data:/data
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 2s

  migrate:
    image: ${REDIS_IMAGE:-redis:7}
    command: redis-cli -h db set schema ${VERSION:-1}
    depends_on:
      db:
        condition: service_healthy

  web:
    image: ${BUSYBOX_IMAGE:-busybox:1}
    command: httpd -f -p 80 -h /www
    init: true
    environment:
      VERSION: ${VERSION:-1}
    volumes:
      - ./www:/www:ro
    ports:
      - "80"
    deploy:
      replicas: 2
    depends_on:
      migrate:
        condition: service_completed_successfully

volumes:
  data:
