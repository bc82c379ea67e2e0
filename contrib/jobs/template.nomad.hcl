# A task whose templates use a variable and a service. The task waits until the variable exists:
#
#     encamp var put nomad/jobs/template password=1234
#
# Then run web.nomad.hcl, or change the variable with -force, and watch `encamp job logs -f template`.
job "template" {
  group "client" {
    task "client" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args    = ["local/run.sh"]
      }

      template {
        destination = "local/run.sh"
        data        = <<EOF
trap 'cat local/servers.conf' HUP
echo "started; the password has $(printf %s "$PASSWORD" | wc -c) characters"
cat local/servers.conf
while :; do sleep 1; done
EOF
      }

      # A new password restarts the task. toJSON quotes it, whatever characters it has.
      template {
        destination = "secrets/app.env"
        env         = true
        data        = <<EOF
{{ with nomadVar "nomad/jobs/template" }}PASSWORD={{ .password.Value | toJSON }}{{ end }}
EOF
      }

      # When the list of servers changes, the task only reloads this file.
      template {
        destination   = "local/servers.conf"
        change_mode   = "signal"
        change_signal = "SIGHUP"
        data          = <<EOF
servers:{{ range nomadService "web" }} {{ .Address }}:{{ .Port }}{{ else }} none{{ end }}
EOF
      }

      resources {
        cpu    = 50
        memory = 32
      }
    }
  }
}
