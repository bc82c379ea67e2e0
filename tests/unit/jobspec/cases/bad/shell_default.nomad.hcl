job "i" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      env {
        A = <<EOT
sleep ${WAIT:-2}
EOT
      }
    }
  }
}
