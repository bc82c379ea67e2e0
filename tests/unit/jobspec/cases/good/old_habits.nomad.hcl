job "old" {
  group "g" {
    network {
      port "dns" {
        static = 53
      }
      port "dns_public" {
        static       = 53
        host_network = "public"
      }
    }
    migrate {
      min_healthy_time = "10s"
      healthy_deadline = "10s"
    }
    max_run_duration = "0s"
    task "t" {
      driver = "mock_driver"
      restart {
        attempts = 100
        delay    = "30s"
      }
      resources {
        cores = 0
        disk  = 64
        network {
          mode = "bridge"
          port "web" {}
        }
      }
    }
  }
}
