# SPDX-License-Identifier: Apache-2.0
#
# Optional alerts for disk tiers and for data in Valkey.
# How to set them up: docs/reference/metrics.md.
# Generated from internal/ops/health by make generate.
# Tried with: promtool test rules contrib/prometheus/alerts_test.yml
# The job is called lateral; severity: critical pages, warning is for
# the day, info is for a dashboard.
groups:
  - name: lateral-tiers
    rules:
      - alert: LateralBackingTier
        expr: lateral_health_problems{code="backing-tier"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Tier unavailable"
          description: "lateral status has the details. Why it matters: while that host is the primary, the keys of that Valkey master cannot be written, and can be read only if they are in memory. What to do: check NAME; it is tried again every second. If it is gone for good, lateral tier off --force continues without its keys."

      - alert: LateralDiskBehind
        expr: rate(lateral_disk_lost_total[15m]) > 0 and lateral_disk_works == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} of {{ $labels.instance }} evicts faster than its disk writes"
          description: "Evicted elements are lost. Raise MaxObjects or MaxPurgatorySize, or use a faster disk."

      - alert: LateralDiskFails
        expr: lateral_disk_works == 0 or increase(lateral_disk_harmed_total[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk tier of {{ $labels.region }} of {{ $labels.instance }} does not work, or its file was corrupt"
          description: "The region continues in memory. lateral stats says why: full, read-only, in use by another process."

      - alert: LateralRemoteAway
        expr: lateral_remote_works == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.region }} of {{ $labels.instance }} gets no invalidations from its remote tier"
          description: "WhenLinkDown applies, and writes are queued. lateral stats says why."

      - alert: LateralRemoteBehind
        expr: rate(lateral_remote_lost_total[15m]) > 0 or lateral_remote_lag_seconds > 10 and lateral_remote_works == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} of {{ $labels.instance }} writes faster than its remote tier accepts"
          description: "Writes are dropped or late, so other nodes read older values. Check the server's load, memory and ACL."

      - alert: LateralRemoteRefusing
        expr: lateral_health_problems{code="remote-refusing"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Remote tier refuses"
          description: "lateral status has the details. Why it matters: writes are queued or refused, and other readers of the tier get older values. What to do: check the role, memory and ACL of NAME."

      - alert: LateralTierAcl
        expr: lateral_health_problems{code="tier-acl"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Tier lacks rights"
          description: "lateral status has the details. Why it matters: without +info evictions go unnoticed and a failover can lose writes, without +wait heavy writing is slower, without +eval trimming frees no memory in a full Valkey, without +asking the keys of a moving slot fail, and without +persist every key has a TTL there. What to do: add these rules with ACL SETUSER on every server of the tier."

      - alert: LateralTierEvicts
        expr: lateral_health_problems{code="tier-evicts"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Tier may evict"
          description: "lateral status has the details. Why it matters: Valkey has the only copy of most keys. What to do: set maxmemory-policy noeviction on every server of the tier."

      - alert: LateralTierLoss
        expr: lateral_health_problems{code="tier-loss"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Tier has lost keys"
          description: "lateral status has the details. Why it matters: the hosts have written the keys in their memory to Valkey again, but other keys may be missing or have older values. What to do: restore a backup unless the keys are a cache, and give Valkey appendonly yes and maxmemory-policy noeviction. To clear this alert, on any host: lateral acknowledge."

      - alert: LateralTierMaster
        expr: lateral_health_problems{code="tier-master"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Tier master disputed"
          description: "lateral status has the details. Why it matters: the reported master may lack keys, and Valkey will not fail over from the known master. What to do: if the known master still has its keys, point the Sentinels at it or reconnect it to its Cluster, and make the other server its replica. If it is gone for good, lateral tier accept continues with the keys of the reported master."

      - alert: LateralTierReplica
        expr: lateral_health_problems{code="tier-replica"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Tier lacks a replica"
          description: "lateral status has the details. Why it matters: writes no longer wait for it, so a failover or crash of that master can lose keys. What to do: bring the replica back; if it was removed on purpose, this warning clears after a day."
