# Automatic revert: the release "broken" exits immediately, so the deployment fails and the last stable version returns.
#
#   encamp job run revert.nomad.hcl
#   encamp job run -var release=broken revert.nomad.hcl
#   encamp job history revert
variable "release" {
  type    = string
  default = "1"
}

job "revert" {
  group "web" {
    count = 2

    update {
      auto_revert       = true
      min_healthy_time  = "1s"
      progress_deadline = "0s" # the first unhealthy allocation fails the deployment
    }

    restart {
      attempts = 0
      mode     = "fail"
    }

    task "server" {
      driver = "raw_exec"

      env {
        RELEASE = var.release
      }

      config {
        command = "/bin/sh"
        args    = ["-c", "test $RELEASE != broken && exec sleep 3600"]
      }
    }
  }
}
