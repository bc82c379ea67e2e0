name = "ops"
url  = "@OUTSIDE@/hook"
