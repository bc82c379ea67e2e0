"""The first process of a task with `init`: a shell, because every machine has one.

Theory: the first process of a namespace ignores each signal that it does not handle, and its end kills all others. This
one reaps orphans, and exits with the command's code. After SIGTERM it also waits for the other processes, so that a
program behind a shell has its time to stop. It passes no signal on; the driver sends them.
"""

_SCRIPT = """
trap 'encamp_stops=1' TERM
"$@"
encamp_code=$?
while [ -n "$encamp_stops" ] && kill -0 -1 2>/dev/null; do /bin/sleep 0.1; done
exit $encamp_code
"""
#: the words before the command.
INIT = ("/bin/sh", "-c", _SCRIPT, "init")
