# Runs in the guest, which may lack Python: executes the shell scripts that arrive on a virtio serial port.
# A request is one line of base64. Its answer is one line with the exit status, and the output in base64.
exec 3<>/dev/virtio-ports/scripts || exit
echo ready >&3
while read -r script <&3; do
  # a new file, not a pipe: a script may leave processes in the background
  rm -f /run/runner.out
  bash -ec "$(base64 -d <<<"$script")" </dev/null >/run/runner.out 2>&1 3>&-
  echo "$? $(base64 -w0 /run/runner.out)" >&3
done
