# Launched every ten seconds by cron (seven fields: the first is the second, the last the year). If launches are
# missed because the servers were down, the job is launched once to catch up.
#
#   encamp job run cron.nomad.hcl
#   encamp job status cron          # when the next launch is due, and the status of recent launches
#   encamp job periodic force cron  # launch it now
job "cron" {
  type = "batch"

  periodic {
    crons            = ["*/10 * * * * * *"]
    time_zone        = "Europe/Berlin"
    prohibit_overlap = true
    missed           = "once"
  }

  group "tick" {
    task "tick" {
      driver = "raw_exec"

      config {
        command = "/bin/date"
      }

      resources {
        cpu    = 20
        memory = 16
      }
    }
  }
}
