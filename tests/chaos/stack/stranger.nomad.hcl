# In another namespace, with the name of the ledger's segment. The audits connect from its network.
job "stranger" {
  namespace = "other"
  type      = "system"

  group "stranger" {
    network {
      mode = "private"
      segment "ledger" { aliases = ["store"] }
    }

    task "idle" {
      driver      = "exec"
      kill_signal = "SIGKILL"
      resources {
        cpu    = 10
        memory = 16
      }
      config {
        command = "/bin/sleep"
        args    = ["1001d"]
      }
    }
  }
}
