"""The JSON of Nomad's HTTP API, made from encamp's structs and read into them. Pure."""
