name              = "offsite"
repository        = "/mnt/share/backups"
snapshot_interval = "1h"
