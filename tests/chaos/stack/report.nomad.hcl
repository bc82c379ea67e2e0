job "report" {
  type = "batch"
  periodic { crons = ["*/20 * * * * * *"] }

  group "report" {
    task "send" {
      driver = "exec"
      config {
        command = "/usr/bin/curl"
        args    = ["-fsS", "--max-time", "10", "@OUTSIDE@/report"]
      }
    }
  }
}
