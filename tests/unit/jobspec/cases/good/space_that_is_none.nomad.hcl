job "i" {
  group "g" {
    count = 2
    task "t" {
      driver = "mock_driver"
      env {
        A = "a b"
      }
    }
  }
}
