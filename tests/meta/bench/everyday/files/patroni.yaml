# Every time is Patroni's default. Without synchronous_mode, it would lose commits.
scope: peer
name: $name
restapi: {listen: "$address:8008", connect_address: "$address:8008"}
etcd3: {hosts: "$etcd"}
bootstrap:
  dcs: {synchronous_mode: true, postgresql: {use_pg_rewind: true}}
  initdb: [data-checksums]
  pg_hba: [host all all all trust, host replication all all trust]
postgresql:
  listen: $address:5432
  connect_address: $address:5432
  data_dir: /var/lib/patroni/data
  bin_dir: $home/bin
  pgpass: /var/lib/patroni/pgpass
  parameters: {unix_socket_directories: /tmp}
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator, password: secret}
