# test: hcl1
job "old" {
  group "g" {
    task "t" {
      driver = "docker"
      config {
        image  = "redis:7"
        mounts = [{ type = "volume" target = "/data" source = "x" volume_options { no_copy = true } }]
      }
      env {
        A = <<EOH
one
  two
   EOH
      }
    }
  }
}
