#!/bin/sh
# encamp @VERSION@ with its own Python. A gzipped tar archive follows this script.
set -eu
fail() { echo "Error: $*" >&2; exit 1; }
usage="Usage: $0 install [-prefix DIR] [-wait SECONDS] [-force]
Installs encamp @VERSION@, or upgrades to it while the tasks keep running.
  -prefix DIR    Where to install. Default: /opt/encamp.
  -wait SECONDS  How long to wait for the restarted agent. Default: 900.
  -force         Skip the checks of data formats, plugins and configuration."
action='' prefix=/opt/encamp wait=900 force=no
while [ $# -gt 0 ]; do
  case $1 in
    install) action=$1 ;;
    -prefix) prefix=${2:?-prefix needs a directory}; shift ;;
    -wait) wait=${2:?-wait needs a number of seconds}; shift ;;
    -force) force=yes ;;
    -h | -help | --help) echo "$usage"; exit ;;
    *) fail "unknown argument $1. $usage" ;;
  esac
  shift
done
[ "$action" ] || fail "no command was given. $usage"
case $prefix in [!/]* | *[!A-Za-z0-9/._-]*) fail "-prefix must be an absolute path of letters, digits and . _ -" ;; esac
[ ${#prefix} -le 160 ] || fail "-prefix may have at most 160 characters"
[ -f "$0" ] || fail "this file cannot be piped into a shell; save it, and run it"
for each in tar gzip flock sha256sum; do command -v $each >/dev/null || fail "$each is missing; install it"; done
glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null | cut -d. -f2)
[ "$(uname -m)" = @MACHINE@ ] && [ "${glibc:-0}" -ge @GLIBC@ ] ||
  fail "this file needs Linux on @MACHINE@ with glibc 2.@GLIBC@ or newer; install the wheel instead"
archive() { tail -n +@LINE@ "$0"; }
[ "$(archive | sha256sum)" = "@SHA256@  -" ] || fail "$0 is truncated or damaged; copy it again"

# a server runs as its own user, and must read everything
umask 022
mkdir -p "$prefix/versions" && (umask 077; touch "$prefix/versions/.lock") ||
  fail "cannot write to $prefix; use sudo, or choose another directory with -prefix"
exec 9>"$prefix/versions/.lock"
flock -n 9 || fail "another installation into $prefix is running; wait until it has ended"
# not in /tmp, which may be small or mounted with noexec
unpacked=$prefix/versions/.unpacked
trap 'rm -rf "$unpacked"' EXIT
trap 'exit 130' HUP INT TERM
rm -rf "$unpacked"
[ "$(($(stat -f -c '%a * %S' "$prefix/versions") / 1048576))" -ge @MIB@ ] || fail "$prefix needs @MIB@ MiB of free space"
mkdir "$unpacked" && archive | tar -xzf - --no-same-owner -C "$unpacked" || fail "cannot unpack into $prefix; is the disk full?"
[ -x "$unpacked/bin/python" ] || fail "$prefix is mounted with noexec; choose another directory with -prefix"
"$unpacked/bin/python" -I -m daemon.cli.installer @SHA256@ "$prefix" -wait "$wait" -force $force
exit
