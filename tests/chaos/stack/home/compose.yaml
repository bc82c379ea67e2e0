x-encamp: {node: m4}
services:
  files:
    image: notes:glibc
    command: /bin/httpd -p 8090 -f
    init: true
    x-encamp:
      route: {host: home.example.com, port: 8090}
