# A service without a port or a check. It needs a variable and a queue to start, and does not exit when it is asked to.
job "worker" {
  group "worker" {
    task "wait-for-queue" {
      driver = "exec"
      lifecycle { hook = "prestart" }
      config {
        command = "/bin/sh"
        args    = ["-c", "until busybox wget -q -O /dev/null @OUTSIDE@/queue; do sleep 1; done"]
      }
      template {
        destination = "secrets/key"
        data        = "{{ with nomadVar \"worker/queue\" }}{{ .key }}{{ end }}"
      }
    }

    task "work" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args    = ["local/worker.sh"]
      }
      template {
        destination = "local/worker.sh"
        data        = "trap '' INT TERM; while sleep 1; do timeout 3 busybox wget -q -O /dev/null @OUTSIDE@/worker; done"
      }
    }
  }
}
