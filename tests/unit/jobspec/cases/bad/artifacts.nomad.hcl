job "app" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      config { command = "x" }
      artifact {}
      artifact { source = "files.example/x.tgz" }
      artifact { source = "/etc/passwd" }
      artifact { source = "ftp://files.example/x" }
      artifact { source = "s3::https://s3.amazonaws.com/bucket/x" }
      artifact { source = "hg::https://hg.example/x" }
      artifact { source = "https://www.googleapis.com/storage/v1/bucket/x.zip" }
      artifact { source = "github.com/user" }
      artifact { source = "https://files.example/x//sub" }
      artifact { source = "https://files.example/x.tar.zst" }
      artifact { source = "https://files.example/x.gz" }
      artifact {
        source = "https://files.example/x"
        mode   = "dir"
      }
      artifact {
        source      = "https://files.example/x"
        mode        = "folder"
        destination = "../../../x"
      }
      artifact {
        source      = "https://files.example/x"
        destination = ".."
        headers { "X Y" = "z" }
      }
      artifact {
        source = "https://files.example/${attr.cpu.arch}/x"
        options { checksum = "sha256:12" }
      }
      artifact {
        source = "https://files.example/x"
        options { checksum = "d41d8cd98f00b204e9800998ecf8427e" }
      }
      artifact {
        source = "https://files.example/x"
        options { checksum = "crc32:12345678" }
      }
      artifact {
        source = "https://files.example/x"
        options { arhive = "zip" }
      }
      artifact {
        source = "https://files.example/x"
        options { archive = "rar" }
      }
      artifact {
        source = "https://bucket.s3.amazonaws.com/x"
        options { aws_access_key_id = "a" }
      }
      artifact {
        source = "git::https://git.example/x"
        mode   = "file"
        headers { A = "b" }
      }
      artifact {
        source = "git::https://git.example/x"
        options { checksum = "md5:d41d8cd98f00b204e9800998ecf8427e" }
      }
      artifact {
        source = "git::https://git.example/x"
        options { depth = "all" }
      }
      artifact {
        source = "git::https://git.example/x"
        options { sshkey = "a2V5" }
      }
    }
  }
}
