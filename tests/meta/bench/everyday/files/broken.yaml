# Its check passes only with a file that the backup lacks.
name: broken
services:
  db:
    image: web:1
    restart: always
    volumes: ["data:/data"]
    healthcheck: {test: test -e /data/intact, interval: 1s}
    command: [sh, -c, "test -e /data/other || echo rows | tee /data/other /data/intact; exec /serve.sh"]
volumes: {data: {}}
