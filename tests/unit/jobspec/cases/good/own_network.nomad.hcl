# each allocation has a network of its own
job "a" {
  group "g" {
    network {
      mode     = "bridge"
      hostname = "web-${NOMAD_ALLOC_INDEX}"

      dns {
        servers  = ["10.0.0.2"]
        searches = ["example.com"]
        options  = ["ndots:2"]
      }

      port "http" { to = 8080 }
      port "admin" { to = -1 }
    }

    service {
      name         = "web"
      port         = "http"
      address_mode = "alloc"

      check {
        type         = "tcp"
        address_mode = "alloc"
        interval     = "10s"
        timeout      = "1s"
      }
    }

    shutdown_delay = "1s"

    task "t" {
      driver = "exec"
      config { command = "x" }
    }
  }
}
