services:
  store:
    ports: ["6379:8080"]
