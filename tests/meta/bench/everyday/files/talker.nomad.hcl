# It prints whatever is written into the pipe alloc/say.
job "talker" {
  constraint {
    attribute = "${node.unique.name}"
    value     = "m1"
  }

  group "talker" {
    update {
      min_healthy_time = "1s"
    }

    task "talker" {
      driver      = "docker"
      kill_signal = "SIGKILL"

      config {
        image   = "web:1"
        command = "sh"
        args    = ["-c", "mkfifo /alloc/say; exec cat 0<>/alloc/say"]
      }
    }
  }
}
