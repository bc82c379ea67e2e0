job "a" {
  group "g" {
    network {
      port "a" {
        static           = 80
        ignore_collision = true
      }
      port "b" { static = 80 }
    }
    task "t" {
      driver = "raw_exec"
      config { command = "x" }
    }
  }
}
