name       = "share"
repository = "/mnt/share/backups"
local      = true
