job "a" {
  group "g" {
    task "podman" {
      driver = "podman"
      config {
        image    = "redis:7"
        work_dir = "/srv"
        socket   = "other"
        auth {
          tls_verify = false
        }
      }
    }
    task "values" {
      driver = "podman"
      config {
        image       = "docker-archive:local/app.tar"
        userns      = "container:x"
        memory_swap = "much"
        volumes     = ["/srv"]
      }
    }
    task "java" {
      driver = "java"
      config {
        jar         = "local/app.jar"
        jvm_options = "-Xmx1g"
      }
    }
    task "nothing" {
      driver = "java"
      config {
        args = ["x"]
      }
    }
  }
}
