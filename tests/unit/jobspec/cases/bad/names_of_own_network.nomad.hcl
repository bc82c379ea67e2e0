job "a" {
  group "host" {
    network {
      hostname = "h"
      dns { servers = ["1.1.1.1"] }
    }
    task "t" {
      driver = "exec"
      config { command = "x" }
    }
  }
  group "bridge" {
    network {
      mode     = "bridge"
      hostname = "h"
    }
    task "t" {
      driver = "raw_exec"
      config { command = "x" }
    }
  }
}
