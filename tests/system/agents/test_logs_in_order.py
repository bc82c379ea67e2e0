"""`job logs` merges the streams of all allocations by time."""

import re

from tests.support.jobs import service

#: the allocations take turns through a file, and each writes to both of its streams.
SCRIPT = """
for n in 0 1 2 3 4 5; do
  [ $((n % 2)) = $NOMAD_ALLOC_INDEX ] || continue
  until [ $n = 0 ] || [ -e $1/$((n - 1)) ]; do sleep 0.01; done
  echo line $n >&$((1 + n / 2 % 2))
  until grep -qs "line $n" $NOMAD_ALLOC_DIR/logs/*; do sleep 0.01; done
  sleep 0.05; touch $1/$n
done
"""


def test_lines_come_in_the_order_in_which_they_were_written(dev_agent, tmp_path):
    def numbers(*words):
        return "".join(re.findall(r"line (\d)$", dev_agent.run(*words).stdout, re.MULTILINE))

    (tmp_path / "turns.sh").write_text(SCRIPT)
    job = service("turns", count=2, type_="batch", args=f'["{tmp_path}/turns.sh", "{tmp_path}"]')
    dev_agent.run("job", "run", "-wait", dev_agent.job(job))
    assert numbers("job", "logs", "turns") == numbers("job", "logs", "-f", "turns") == "012345"
    assert numbers("job", "logs", "-n", "1", "turns") == "2345"
    stamped = dev_agent.run("job", "logs", "-timestamps", "turns").stdout.splitlines()
    since = stamped[3].split()[0]
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:]{8}\.\d{3}\S+ \w{8}/\w+ line 3", stamped[3])
    assert numbers("job", "logs", "-since", since, "turns") == "345"
    assert numbers("job", "logs", "-since", "1h", "turns") == "012345"
    assert numbers("alloc", "logs", "-timestamps", "-since", since, stamped[0].split()[1][:8]) == "4"
    coloured = dev_agent.run("job", "logs", "-force-color", "-timestamps", "turns").stdout.splitlines()
    assert [line[-1] for line in coloured if line.startswith("\x1b[33m")] == ["2", "3"]
    assert len({re.search(r" \x1b\[(\d+)m", line)[1] for line in coloured}) == 2
