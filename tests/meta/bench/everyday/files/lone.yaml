# A project whose one-off runs get a network of their own.
name: lone
x-encamp: {node: $machine}
services:
  lone:
    image: web:1
    command: sleep 9999
    stop_signal: SIGKILL
    restart: always
