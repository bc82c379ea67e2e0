# nginx on the ingress node, in the network mode $mode.
job "$mode" {
  constraint {
    attribute = "${node.unique.name}"
    value     = "m1"
  }

  group "web" {
    update {
      min_healthy_time = "1s"
    }

    network { mode = "$mode" }

    service {
      name = "$mode"
      port = "8080"
      route {
        host = "localhost"
        path = "/$mode"
        tls  = "cluster"
      }
    }

    task "nginx" {
      driver = "docker"

      config {
        image   = "nginx:1"
        command = "nginx"
        args    = ["-e", "stderr", "-c", "/local/nginx.conf"]
      }

      template {
        destination = "local/nginx.conf"
        data        = <<-END
          daemon off; master_process off; pid /tmp/pid;
          events {}
          http {
            access_log off;
            server { listen 8080; keepalive_requests 100000000; return 200 ok; }
          }
        END
      }
    }
  }
}
