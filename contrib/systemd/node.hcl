# A node, which runs tasks. Name your servers, and copy node.key to /etc/encamp (`encamp help manual-setup`).
data_dir = "/var/lib/encamp"
key_file = "/etc/encamp/node.key"

client {
  enabled = true
  servers = ["SERVER:4647"]
}
