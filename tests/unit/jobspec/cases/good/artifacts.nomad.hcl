job "app" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      user   = "app"
      config { command = "local/bin/run" }
      artifact { source = "https://files.example/app-${attr.cpu.arch}.tgz" }
      artifact {
        source      = "https://files.example/tool?checksum=md5:d41d8cd98f00b204e9800998ecf8427e"
        destination = "local/bin/tool"
        mode        = "file"
        chown       = true
        insecure    = true
        options { filename = "tool" }
        headers { Authorization = "Bearer ${secret.web.token}" }
      }
      artifact {
        source      = "git::https://git.example/repo.git//conf"
        destination = "${NOMAD_ALLOC_DIR}/conf"
        options {
          ref   = "v${NOMAD_META_version}"
          depth = 1
        }
      }
      artifact { source = "github.com/user/repo//sub?ref=main" }
      artifact { source = "git@git.example:user/repo.git" }
      artifact { source = "${meta.mirror}/x.zip" }
      artifact { source = "https://git.example/repo.git" }
    }
  }
}
