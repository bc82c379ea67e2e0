job "i" {
  datacenters = ["a" "b"]
  group "g" {
    task "t" {
      driver = "raw_exec"
    }
  }
}
