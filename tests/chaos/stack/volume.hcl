# Both volumes of the database; the setup adds the name and the node.
parameters {
  uid = "65534"
}

backup {
  target     = "offsite"
  cron       = "0 @HOUR@ * * *"
  keep       = { daily = 7, weekly = 4 }
  stop_tasks = true
}
