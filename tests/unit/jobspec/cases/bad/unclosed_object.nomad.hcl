job "web" {
  meta = {