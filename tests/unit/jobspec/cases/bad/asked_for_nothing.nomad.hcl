job "i" {
  group "g" {
    count = 2
    constraint {
      attribute = "${attr.kernel.name}"
    }
    constraint {
      attribute = "${meta.rack}"
      operator  = "!="
      value     = ""
    }
    update {
      canary = 1
    }
    volume "d" {
      type      = "host"
      source    = "d"
      per_alloc = true
    }
    network {
      port "my port" {}
      port "my-port" {}
    }
    task "t" {
      driver = "mock_driver"
      env {
        A = "x\u0000y"
      }
      config {
        error = "a\u0000"
      }
    }
  }
}
