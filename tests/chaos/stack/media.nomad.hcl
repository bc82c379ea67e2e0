# A quiet route without a check, so encamp may GET only its front page.
job "media" {
  update { min_healthy_time = "3s" }
  migrate { min_healthy_time = "3s" }

  group "web" {
    count = 2
    network { mode = "bridge" }
    spread { attribute = "${node.unique.id}" }

    service {
      name = "media"
      port = "8080"
      route { host = "media.example.com" }
    }

    task "server" {
      driver = "exec"
      resources {
        cpu    = 50
        memory = 128
      }
      config {
        command = "/usr/bin/python3"
        args    = ["local/media.py"]
      }
      env {
        OUTSIDE = "@OUTSIDE@"
      }
      template {
        destination = "local/media.py"
        data        = file("media.py")
      }
    }
  }
}
