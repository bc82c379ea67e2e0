variables {
  version    = 1
  canary     = 0
  start_s    = 20
  deadline_s = 300
  host       = "shop.example.com"
}

variable "aliases" {
  type    = list(string)
  default = []
}

job "shop" {
  update {
    canary            = var.canary
    min_healthy_time  = "3s"
    healthy_deadline  = "${var.deadline_s}s"
    progress_deadline = "${var.deadline_s + 5}s"
  }
  migrate { min_healthy_time = "3s" }

  group "web" {
    count = 3
    network { mode = "bridge" }
    spread { attribute = "${node.unique.id}" }

    service {
      name = "shop"
      port = "8080"
      route {
        host          = var.host
        redirect_from = var.aliases
      }
      check {
        type     = "http"
        path     = "/health"
        interval = "3s"
        timeout  = "3s"
      }
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "db"
              local_bind_port  = 5432
            }
          }
        }
      }
    }

    task "server" {
      driver = "exec"
      config {
        command = "/usr/bin/python3"
        args    = ["local/shop.py"]
      }
      env {
        VERSION = var.version
        HOST    = var.host
        START_S = var.start_s
        PSQL    = "@POSTGRES@/psql"
      }
      template {
        destination = "local/shop.py"
        data        = file("shop.py")
      }
      template {
        destination = "secrets/db.env"
        env         = true
        rolling     = true
        data        = "PGPASSWORD={{ with nomadVar \"shop/db\" }}{{ .password }}{{ end }}"
      }
    }
  }
}
