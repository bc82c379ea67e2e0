# test: -var shop={name="a"}
variable "shop" {
  type = object({
    name  = string
    color = optional(string, "red")
    size  = optional(object({ width = optional(number, 7) }), {})
  })
}
variable "burst" {
  type    = number
  default = null
}
job "shop" {
  priority = null
  meta {
    color = var.shop.color
    width = var.shop.size.width
    burst = var.burst
  }
  group "g" {
    task "t" {
      driver = "mock_driver"
      env {
        PLACES = yamldecode("{a: 22:22, b: no, c: 2026-01-02}").a
        SECOND = index(["x", "y"], 1)
        WHERE  = index(["x", "y"], "y")
      }
      resources {
        memory_max = var.burst
      }
    }
  }
}
