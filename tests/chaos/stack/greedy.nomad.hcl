# Wants more of one node than is free.
variable "node" {}
variable "count" { default = 8 }

job "greedy" {
  constraint {
    attribute = "${node.unique.name}"
    value     = var.node
  }

  group "greedy" {
    count = var.count

    task "idle" {
      driver      = "exec"
      kill_signal = "SIGKILL"
      resources { cpu = 500 }
      config {
        command = "/bin/sleep"
        args    = ["infinity"]
      }
    }
  }
}
