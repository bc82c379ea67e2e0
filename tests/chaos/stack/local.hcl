client {
  host_volumes_dir = "/mnt/data/volumes"

  # the same room on every computer
  cpu_total_compute = 4000
  memory_total_mb   = 8000
}
