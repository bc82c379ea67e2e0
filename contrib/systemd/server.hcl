# A server. With three servers, see `encamp help manual-setup`; all settings: `encamp help agent-configuration`.
data_dir = "/var/lib/encamp"

server {
  enabled = true
}
