#!/bin/sh
# boot.sh NAME ROOT [OPTIONS SOURCE TARGET]...
# The first process of a machine, in its new namespaces. Mounts its file systems and the given binds, and becomes systemd.
set -eu
hostname "$1"
cd "$2"
shift 2

mount -o bind,ro /usr usr
# only the units that the machine's /etc enables may start: others would configure the kernel, which is shared
for units in usr/lib/systemd/system/*.wants usr/lib/systemd/system-generators; do
  mount -t tmpfs -o ro tmpfs "$units"
done
mount -t tmpfs -o mode=755 tmpfs run

mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/net dev/pts dev/shm
[ ! -e /dev/net/tun ] || cp -a /dev/net/tun dev/net
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

mount -t proc proc proc
mount -o bind,ro proc/sys proc/sys
mount -o bind /proc/sys/net proc/sys/net
cat /proc/sys/kernel/random/uuid >run/boot_id
mount -o bind,ro run/boot_id proc/sys/kernel/random/boot_id

if [ -d etc/udev ]; then
  # udev starts only if /sys is writable. It has no files of its own, so nothing is.
  mount -t sysfs sysfs sys
  for folder in sys/*; do
    mount -o bind,ro "$folder" "$folder"
  done
else
  mount -t sysfs -o ro sysfs sys
fi
hierarchies=$(grep -E ' /sys/fs/cgroup[^ ]* cgroup2? ' /proc/self/mounts)
mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
echo "$hierarchies" | while read -r source place kind options _; do
  mkdir -p ".$place"
  mount -t "$kind" -o "$options" "$source" ".$place"
done

while [ $# -gt 0 ]; do
  mkdir -p ".$3"
  mount -o "bind,$1" "$2" ".$3"
  shift 3
done

pivot_root . .
umount --lazy .
cd /
mount --make-rshared /
exec env -i container=chaos setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-syslog,-audit_read,-audit_control \
  /lib/systemd/systemd --unit=multi-user.target
