services:
  web:
    image: notes:${LIBC:-glibc}
    command: /bin/httpd -f -p 8080
    stop_grace_period: 1s
    environment:
      VERSION: ${VERSION:-1}
    depends_on: [store]
    volumes:
      - data:/volume
      - /anonymous
      - ./uploads:/uploads
      - ./settings:/settings
      - ./notes.db:/notes.db
    x-encamp:
      route: {host: notes.example.com, port: 8080}
  store:
    image: notes:glibc
    command: /bin/httpd -f -p 8080
    stop_grace_period: 1s
volumes:
  data:
