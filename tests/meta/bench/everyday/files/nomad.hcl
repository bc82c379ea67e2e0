data_dir             = "/var/lib/nomad"
disable_update_check = true

advertise {
  http = "$address"
  rpc  = "$address"
  serf = "$address"
}

server {
  enabled          = true
  bootstrap_expect = 3

  server_join {
    retry_join = $servers
  }
}

client {
  enabled           = true
  network_interface = "lan"

  # these machines are in no cloud, and Nomad would wait for each lookup
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault" }
}

consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}

plugin "docker" {
  config {
    # there is no registry from which the image could be pulled again
    gc { image = false }
  }
}
