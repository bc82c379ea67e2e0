# The database of the production guide, with its log in a second volume.
job "db" {
  group "db" {
    network { mode = "bridge" }
    volume "pg" { source = "pg" }
    volume "wal" { source = "wal" }
    shutdown_delay = "1s"

    service {
      name = "db"
      port = "5432"
      connect {
        sidecar_service {}
      }
      check {
        type     = "script"
        command  = "@POSTGRES@/pg_isready"
        args     = ["-h", "127.0.0.1", "-U", "postgres"]
        interval = "5s"
        timeout  = "5s"
      }
    }

    task "postgres" {
      driver       = "exec"
      kill_timeout = "30s"
      resources { cpu = 1000 }
      config {
        command = "/bin/sh"
        args = ["-ec", <<-END
          PATH=@POSTGRES@:$PATH
          if [ ! -d /pg/data ]; then
            initdb -U postgres -E UTF8 -A scram-sha-256 --pwfile secrets/password --waldir /wal/log /pg/data
            echo 'create table orders (id integer)' | postgres --single -D /pg/data postgres
          fi
          exec postgres -D /pg/data -h 127.0.0.1 -k /tmp
          END
        ]
      }
      template {
        destination = "secrets/password"
        data        = "{{ with nomadVar \"shop/db\" }}{{ .password }}{{ end }}"
      }
      volume_mount {
        volume      = "pg"
        destination = "/pg"
      }
      volume_mount {
        volume      = "wal"
        destination = "/wal"
      }
    }
  }
}
