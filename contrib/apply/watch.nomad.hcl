# Follows a git repository from inside the cluster. `encamp help apply` has the policy that this job needs.
variable "repository" {
  description = "The URL of the repository."
  default     = "https://git.example/ops.git"
}

variable "encamp" {
  description = "The command on the nodes."
  default     = "encamp"
}

variable "interval" {
  default = "30s"
}

job "watch" {
  group "watch" {
    task "watch" {
      driver = "raw_exec"

      config {
        command = var.encamp
        args    = ["apply", "-watch", "-prune", "-set", "cluster", "-interval", var.interval, var.repository]
      }

      identity {
        env = true
      }

      env {
        ENCAMP_ADDR = "unix://${NOMAD_SECRETS_DIR}/api.sock"
      }
    }
  }
}
