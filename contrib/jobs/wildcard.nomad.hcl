# Keeps a wildcard certificate in a variable, for routes with `tls = "certs/wildcard"`. It uses the DNS-01 challenge, so
# no port has to be open. The node needs lego 4 and openssl. `encamp help https` has the steps.
variable "domain" {
  description = "The certificate is for this name, and for all names directly below it."
  default     = "example.com"
}

variable "email" {
  default = "ops@example.com"
}

variable "options" {
  description = "For lego. `lego dnshelp` lists the DNS providers, and the credentials that each needs."
  default     = "--dns cloudflare"
}

variable "encamp" {
  description = "The command on the nodes."
  default     = "encamp"
}

job "wildcard" {
  type = "batch"

  periodic {
    crons            = ["17 4 * * *"]
    prohibit_overlap = true
    missed           = "once"
  }

  group "renew" {
    # Authorities limit failed orders. A failure is an alert, and the next launch tries again.
    restart {
      attempts = 0
      mode     = "fail"
    }

    reschedule {
      attempts  = 0
      unlimited = false
    }

    task "lego" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args    = ["-euf", "${NOMAD_TASK_DIR}/renew.sh"]
      }

      identity {
        env         = true
        ttl         = "12h"
        change_mode = "restart"
      }

      env {
        DOMAIN      = var.domain
        EMAIL       = var.email
        OPTIONS     = var.options
        ENCAMP      = var.encamp
        ENCAMP_ADDR = "unix://${NOMAD_SECRETS_DIR}/api.sock"
      }

      template {
        destination = "secrets/provider.env"
        env         = true
        data        = <<-EOT
          {{ with nomadVar "nomad/jobs/wildcard" }}{{ range .Tuples }}
          {{ .K }}={{ .V | toJSON }}
          {{ end }}{{ end }}
        EOT
      }

      template {
        destination = "local/renew.sh"
        data        = <<-EOT
          cd "$NOMAD_SECRETS_DIR"
          "$ENCAMP" var get -item certificate certs/wildcard >old.crt
          if openssl x509 -in old.crt -noout -checkend 2592000 2>/dev/null &&
            openssl x509 -in old.crt -noout -checkhost "any.$DOMAIN" | grep -q "does match"; then
            echo "The certificate is valid for 30 more days."
            exit
          fi
          lego --path . --accept-tos --email "$EMAIL" --domains "$DOMAIN" --domains "*.$DOMAIN" $OPTIONS run
          "$ENCAMP" var put -force certs/wildcard "certificate=@certificates/$DOMAIN.crt" "key=@certificates/$DOMAIN.key" >/dev/null
        EOT
      }
    }
  }
}
