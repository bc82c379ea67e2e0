services:
  front:
    image: notes:glibc
    command: /bin/httpd -p 8081 -f
    init: true
    environment:
      VERSION: ${VERSION:-1}
    depends_on: [store]
    deploy: {replicas: 3}
    x-encamp:
      route: {host: ledger.example.com, port: 8081}
  # the other Compose project has a service of the same name
  store:
    image: notes:glibc
    command: /bin/httpd -p 8082 -f
    init: true
    volumes: ["ledger:/volume"]
networks:
  default: {name: ledger}
volumes:
  ledger: {external: true}
