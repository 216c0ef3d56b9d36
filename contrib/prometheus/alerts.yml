# SPDX-License-Identifier: Apache-2.0
#
# The alerts that every installation of Lateral needs.
# How to set them up: docs/reference/metrics.md.
# Generated from internal/ops/health by make generate.
# Tried with: promtool test rules contrib/prometheus/alerts_test.yml
# The job is called lateral; severity: critical pages, warning is for
# the day, info is for a dashboard.
groups:
  - name: lateral
    rules:
      - alert: LateralBackupOld
        expr: lateral_backup_age_seconds > 2 * (lateral_backup_interval_seconds > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no recent backup"
          description: "Its latest backup is older than twice the interval of backup-every. lateral status on that host says why."

      - alert: LateralCertificate
        expr: lateral_health_problems{code="certificate"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Certificate expires"
          description: "lateral status has the details. Why it matters: new TLS connections fail once a certificate has expired. What to do: renew the certificate and replace its files, which are reloaded automatically."

      - alert: LateralClientsFull
        expr: lateral_health_problems{code="clients-full"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Too many clients"
          description: "lateral status has the details. Why it matters: new clients cannot connect. What to do: look for a connection leak with CLIENT LIST, or with INFO on the Sentinel port, which has the same limit. If the limit was lowered, raise maxmemory or the open file limit (LimitNOFILE, ulimit -n). Otherwise raise maxclients on that host (the command asks for the value): lateral config set maxclients -."

      - alert: LateralDown
        expr: up{job="lateral"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The service does not run, or cannot be reached by Prometheus."

      - alert: LateralMemoryFull
        expr: (lateral_memory_full == 1 or rate(lateral_memory_evictions_total[5m]) > 0) unless on (instance) lateral_region_info{policy=~"(allkeys|volatile)-.*"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at its memory limit"
          description: "Caches evict keys, and writes are refused once nothing is left to evict. The largest region is {{ with printf \"topk(1, lateral_region_memory_bytes{instance='%s'})\" $labels.instance | query }}{{ . | first | label \"region\" }} with {{ . | first | value | humanize1024 }}B{{ else }}shown by lateral stats{{ end }}."

      - alert: LateralMemoryRefusing
        expr: lateral_memory_refusing == 1 or max without (code) (lateral_health_problems{code="memory-refusing"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of memory"
          description: "Nothing is left to evict; lateral stats shows what fills the memory. Delete keys, or raise maxmemory on all nodes."

      - alert: LateralNoWitness
        expr: lateral_health_problems{code="no-witness"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: No witness"
          description: "lateral status has the details. Why it matters: if the primary's machine fails, the other host serves nothing until that machine returns, or until you run lateral takeover. What to do: add a witness. Join a third machine with lateral join --witness, or use a SQL server that runs on neither host: lateral config set sql-witness -."

      - alert: LateralNotPersisting
        expr: lateral_persist_problem == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot keep its data on disk"
          description: "The disk of its state directory is full, failing or slow; lateral stats says which. Do not stop Lateral: it catches up by itself."

      - alert: LateralNotServing
        expr: lateral_serving == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs, but serves no clients"
          description: "lateral status on that host says what it waits for, and how to end the wait."

      - alert: LateralUnhealthy
        expr: lateral_healthy == 0 unless on (instance) (lateral_health_problems{code=~"host-missing|peer-missing|down"} > 0 and on (job) up{job="lateral"} == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees a problem in its cluster"
          description: "lateral status shows the problem, and how to fix it."
