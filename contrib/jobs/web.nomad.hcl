# Three web servers on ports that encamp chooses, each on its own node if there are enough nodes.
job "web" {
  type     = "service"
  priority = 60

  update {
    max_parallel     = 1
    min_healthy_time = "5s"
    healthy_deadline = "1m"
  }

  group "web" {
    count = 3

    constraint {
      attribute = "${attr.kernel.name}"
      value     = "linux"
    }

    network {
      port "http" {}
    }

    # `encamp service info web` lists their addresses. They keep serving briefly after they are deregistered.
    service {
      name = "web"
      port = "http"

      check {
        type     = "http"
        path     = "/"
        interval = "5s"
        timeout  = "2s"
      }
    }

    shutdown_delay = "1s"

    reschedule {
      delay          = "5s"
      delay_function = "exponential"
      max_delay      = "5m"
    }

    task "server" {
      driver       = "raw_exec"
      kill_timeout = "10s"

      config {
        command = "python3"
        args    = ["-m", "http.server", "${NOMAD_PORT_http}", "--directory", "local"]
      }

      resources {
        cpu    = 100
        memory = 64
      }

      logs {
        max_files     = 3
        max_file_size = 5
      }
    }
  }
}
