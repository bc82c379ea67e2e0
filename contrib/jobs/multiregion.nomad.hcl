# One job in two regions, first in "global" and then in "west". See `encamp help regions`.
job "greeter" {
  multiregion {
    strategy {
      max_parallel = 1
      on_failure   = "fail_all"
    }
    region "global" {
      count = 2
      meta {
        greeting = "hello"
      }
    }
    region "west" {
      count = 1
      meta {
        greeting = "howdy"
      }
    }
  }

  update {
    min_healthy_time = "1s"
    auto_revert      = true
  }

  group "greeter" {
    count = 0 # each region says how many
    task "greeter" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo $NOMAD_META_greeting from $NOMAD_REGION; exec sleep infinity"]
      }
    }
  }
}
