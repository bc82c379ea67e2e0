job "i" {
  group "g" {
    task "t" {
      driver = “raw_exec”
    }
  }
}
