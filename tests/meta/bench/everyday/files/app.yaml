services:
  web:
    build: .
    ports: ["8080"]
    deploy: {replicas: 2}
    healthcheck:
      test: wget -qO /dev/null 127.0.0.1:8080
      $interval
      timeout: 5s
