# Traefik in front of two web servers that need a secret, written as for Consul and Vault. It needs neither: only
# `encamp agent -dev`, and Traefik 3 on the agent's PATH.
#
#   encamp var put secret/default/stack/web password=sesame
#   encamp job run stack.nomad.hcl
#   curl -H 'X-Password: sesame' http://localhost:8080/
variable "traefik" {
  description = "The program."
  default     = "traefik"
}

variable "port" {
  description = "The port at which Traefik listens."
  default     = 8080
}

job "stack" {
  update {
    min_healthy_time = "2s"
  }

  group "proxy" {
    network {
      port "http" { static = var.port }
    }

    task "traefik" {
      driver = "raw_exec"

      config {
        command = var.traefik
        args = [
          "--global.checkNewVersion=false",
          "--global.sendAnonymousUsage=false",
          "--entryPoints.web.address=${NOMAD_ADDR_http}",
          "--providers.consulCatalog.endpoint.address=127.0.0.1:${attr.consul.http.port}",
          "--providers.consulCatalog.exposedByDefault=false",
          "--providers.consulCatalog.watch=true",
        ]
      }

      resources {
        memory = 256
      }
    }
  }

  group "web" {
    count = 2

    # Longer than Traefik needs to notice that an instance is gone.
    shutdown_delay = "5s"

    network {
      port "http" {}
    }

    service {
      name     = "web"
      provider = "consul"
      port     = "http"
      tags     = ["traefik.enable=true", "traefik.http.routers.web.rule=PathPrefix(`/`)"]

      check {
        type     = "tcp"
        interval = "2s"
        timeout  = "2s"
      }
    }

    task "server" {
      driver = "raw_exec"

      config {
        command = "python3"
        args    = ["local/server.py"]
      }

      vault {}

      # The servers are restarted when the secret changes.
      template {
        destination = "secrets/env"
        env         = true
        data        = <<-END
          {{ with secret "secret/data/default/stack/web" }}
          PASSWORD={{ .Data.data.password | toJSON }}
          {{ end }}
        END
      }

      template {
        destination = "local/server.py"
        data        = <<-END
          import hmac, http.server, os

          class Page(http.server.BaseHTTPRequestHandler):
              def do_GET(self):
                  given = self.headers.get("X-Password", "")
                  is_right = hmac.compare_digest(given.encode(), os.environ["PASSWORD"].encode())
                  self.send_response(200 if is_right else 403)
                  self.end_headers()
                  if is_right:
                      self.wfile.write(f"Hello from {os.environ['NOMAD_ALLOC_NAME']}\n".encode())

          address = os.environ["NOMAD_IP_http"], int(os.environ["NOMAD_PORT_http"])
          http.server.ThreadingHTTPServer(address, Page).serve_forever()
        END
      }

      resources {
        memory = 64
      }
    }
  }
}
