# Alerts for Prometheus. Each says what to look at next. Names and meanings: `encamp help metrics`
groups:
  - name: encamp
    rules:
      - alert: EncampAgentDown
        expr: up{job="encamp"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The encamp agent of {{ $labels.instance }} does not answer"
          description: "On the machine: systemctl status encamp; journalctl -u encamp"
      - alert: EncampNoLeader
        expr: sum(encamp_raft_is_leader) == 0 or max(encamp_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The servers have no leader, so that nothing can be changed"
          description: "encamp server members -stale; encamp help recovery"
      - alert: EncampServerCannotWrite
        expr: encamp_raft_fault == 1
        labels: {severity: critical}
        annotations:
          summary: "Server {{ $labels.instance }} cannot write its log"
          description: "Its disk is full or has failed: journalctl -u encamp"
      - alert: EncampServerLags
        expr: max(encamp_raft_commit_index) - on() group_right() encamp_raft_applied_index > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Server {{ $labels.instance }} is far behind the others"
          description: "encamp operator autopilot health"
      - alert: EncampCertificateExpires
        expr: encamp_certificate_remaining_seconds < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The HTTPS certificate of {{ $labels.instance }} expires within two weeks"
          description: "encamp cluster status"
      - alert: EncampNodesDown
        expr: sum(encamp_nodes{status=~"down|disconnected"}) > 0 unless sum(encamp_alerts{kind="node"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes cannot be reached"
          description: "encamp node status"
      - alert: EncampMassLoss
        expr: sum(encamp_nodes_held) > 0
        labels: {severity: critical}
        annotations:
          summary: "Many nodes vanished at once; the work of {{ $value }} of them waits to be replaced"
          description: "encamp node status; encamp help outages"
      - alert: EncampNothingFits
        expr: sum(encamp_allocations{status="queued"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} allocations find no node"
          description: "encamp job status; encamp job why JOB"
      # without `instance`, these alerts continue when another server becomes the leader
      - alert: EncampJobFailed
        expr: max without (instance, health) (encamp_job_health{health=~"failed|blocked|unhealthy"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Job {{ or $labels.exported_job $labels.job }} or its last launch has failed"
          description: "encamp job why -namespace {{ $labels.namespace }} {{ or $labels.exported_job $labels.job }}"
      - alert: EncampJobDegraded
        expr: max without (instance, health) (encamp_job_health{health=~"degraded|restarting|reverted"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Job {{ or $labels.exported_job $labels.job }} does not run as intended"
          description: "encamp job why -namespace {{ $labels.namespace }} {{ or $labels.exported_job $labels.job }}"
      # encamp's own alerts include routes, disks, drivers, volumes and backups
      - alert: EncampAlerts
        expr: max without (instance) (encamp_alerts) > 0
        for: 1m
        annotations:
          summary: "encamp has {{ $value }} {{ $labels.severity }} alerts of the kind {{ $labels.kind }}"
          description: "encamp alerts"
      - alert: EncampLaunchMissed
        expr: max without (instance) (encamp_job_launch_overdue_seconds) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Job {{ or $labels.exported_job $labels.job }} has missed a launch"
          description: "encamp job status -namespace {{ $labels.namespace }} {{ or $labels.exported_job $labels.job }}"
      - alert: EncampTaskFailed
        expr: time() - max without (instance) (encamp_job_last_failure_timestamp_seconds) < 900
        labels: {severity: info}
        annotations:
          summary: "Job {{ or $labels.exported_job $labels.job }} has had a failure"
          description: "encamp job failures -namespace {{ $labels.namespace }} {{ or $labels.exported_job $labels.job }}"
      - alert: EncampTaskRestarts
        expr: increase(encamp_task_restarts_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }} of job {{ or $labels.exported_job $labels.job }} restarts again and again"
          description: "encamp alloc status {{ $labels.alloc_id }}"
      - alert: EncampLoopLate
        expr: encamp_loop_late_max_seconds > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.instance }} answers late"
          description: "Its machine is overloaded, or the agent has too much to do: encamp operator debug"
