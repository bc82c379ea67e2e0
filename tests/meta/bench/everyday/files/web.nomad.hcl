job "web" {
  constraint {
    attribute = "${node.unique.name}"
    regexp    = "$machine"
  }

  group "web" {
    count = $count

    # as Swarm does by default
    spread {
      attribute = "${node.unique.name}"
    }

    update {
      max_parallel     = 2
      min_healthy_time = "1s"
    }

    network {
      port "http" { to = 8080 }
    }

    service {
      name     = "web"
      port     = "http"
      provider = "nomad"

      check {
        type     = "http"
        path     = "/"
        interval = "${check_s}s"
        timeout  = "5s"
      }
    }

    ephemeral_disk { size = 20 }

    task "web" {
      driver = "docker"

      config {
        image = "web:1"
        ports = ["http"]
      }

      env { VERSION = "$version" }

      logs {
        max_files     = 2
        max_file_size = 1
      }

      resources {
        cpu    = 20
        memory = 32
      }
    }
  }
}
