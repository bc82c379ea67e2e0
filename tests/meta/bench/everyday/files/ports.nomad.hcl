# One port answers with what it gets, one sends $megabytes MB, and one discards.
job "ports" {
  constraint {
    attribute = "${attr.unique.hostname}"
    value     = "$machine"
  }

  group "ports" {
    update {
      min_healthy_time = "1s"
    }

    network {
      port "echo" { static = 9001 }
      port "source" { static = 9002 }
      port "sink" { static = 9003 }
    }

    task "ports" {
      driver      = "docker"
      kill_signal = "SIGKILL"

      config {
        image        = "web:1"
        network_mode = "host"
        command      = "sh"
        args = ["-c", <<-SCRIPT
          nc -ll -p 9001 -e cat &
          nc -ll -p 9002 -e dd if=/dev/zero bs=1000000 count=$megabytes &
          nc -ll -p 9003 -e dd of=/dev/null bs=1000000
        SCRIPT
        ]
      }
    }
  }
}
