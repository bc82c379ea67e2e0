job "a" {
  # what no job may ask for yet
  group "g" {
    network {
      mode     = "cni/mine"
      device   = "eth1"
      cidr     = "10.0.0.0/8"
      cni { args = { a = "b" } }
      port "x" { host_network = "public" }
    }
    volume "v" {
      type            = "host"
      source          = "s"
      per_alloc       = true
      access_mode     = "single-node-writer"
      attachment_mode = "file-system"
      mount_options { fs_type = "ext4" }
    }
    ephemeral_disk { migrate = true }
    task "t" {
      driver = "raw_exec"
      config { command = "x" }
      restart { render_templates = true }
      volume_mount {
        volume        = "v"
        destination   = "/v"
        selinux_label = "z"
      }
      kind = "connect-proxy"
      logs { enabled = false }
    }
  }
}
