"""Job files of the end-to-end tests."""

from tests.support.harness import Agent, wait_for


def service(
    name: str = "web", *, count: int = 1, command: str = "/bin/sh", args: str = '["-c", "exec sleep 300"]',
    driver: str = "raw_exec", group: str = "", task: str = "", type_: str = "service", memory: int = 32, logs: str = "",
) -> str:  # fmt: skip
    """A job with one group and one task; `group`, `task` and `logs` are put into their bodies."""
    update = "" if type_ != "service" else 'update {\n  min_healthy_time = "100ms"\n}'
    return f"""
job "{name}" {{
  type = "{type_}"
  group "g" {{
    count = {count}
    {update}
    {group}
    task "t" {{
      driver = "{driver}"
      config {{
        command = "{command}"
        args    = {args}
      }}
      kill_timeout = "2s"
      resources {{
        cpu    = 20
        memory = {memory}
      }}
      logs {{
        max_files     = 2
        max_file_size = 5
        {logs}
      }}
      {task}
    }}
  }}
}}
"""


def pid_of(agent: Agent, job: str) -> int:
    """Pid that the job's one task has written into its directory."""
    [alloc] = agent.running(job)
    path = agent.data_dir / "alloc" / alloc["ID"] / "t" / "local" / "pid"
    return int(wait_for("the pid file", lambda: path.read_text().strip() if path.exists() else ""))


def with_pid(script: str) -> str:
    """Arguments for a shell that writes its pid for `pid_of`, and then runs the script."""
    return f'["-c", "echo $$ > $NOMAD_TASK_DIR/pid; {script}"]'
