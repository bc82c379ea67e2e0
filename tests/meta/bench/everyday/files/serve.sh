#!/bin/sh
# The program of every container: it serves its version and an id, and ends at once when it is told to.
read -r id </proc/sys/kernel/random/uuid
echo "version $VERSION $id" >/tmp/index.html
trap 'exit 0' TERM INT
httpd -f -p 8080 -h /tmp &
wait
