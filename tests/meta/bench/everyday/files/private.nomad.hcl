# One container on $machine, in the segment of all the others.
job "$name" {
  constraint {
    attribute = "${node.unique.name}"
    value     = "$machine"
  }

  group "$name" {
    update {
      min_healthy_time = "1s"
    }

    network {
      mode = "private"
      segment "bench" { aliases = ["$name"] }
    }

    task "echo" {
      driver      = "docker"
      kill_signal = "SIGKILL"

      config {
        image   = "web:1"
        command = "nc"
        args    = ["-ll", "-p", "9001", "-e", "sh", "-c", "exec cat", "mark-$name"]
      }
    }
  }
}
