job "firecracker" {
  group "g" {
    task "t" {
      driver = "firecracker"
      config {
        image = "docker.io/library/redis"
      }
    }
  }
}
