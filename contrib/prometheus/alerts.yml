# SPDX-License-Identifier: Apache-2.0
#
# One alert for each health code of lateral status. The job must be called lateral.
# How to set them up: docs/reference/metrics.md.
# Generated from internal/ops/health by make generate.
# Tried with: promtool test rules contrib/prometheus/alerts_test.yml
# severity: critical pages, warning is for the day, and info is for a dashboard.
groups:
  - name: lateral
    rules:
      - alert: LateralDown
        expr: up{job="lateral"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: No answer"
          description: "The service does not run, or Prometheus cannot reach it."

      - alert: LateralUnhealthy
        expr: lateral_healthy == 0 unless on (job) lateral_health_problems{code=~"apart|backing-tier|backup-failed|backup-overdue|behind|certificate-expired|certificate-not-loaded|certificate-unfit|client-path|clients-full|clock-refused|clock-wrong|colliding|config-differs|config-overridden|data-lost|data-missing|differ|disk|disk-tier|disk-too-small|diverged-host-runs|down|excluded|failover-unreachable|files-damaged|founders-missing|host-behind|host-diverged|host-lacks-writes|host-left|host-missing|host-outdated|host-refused|host-reinstalled|host-removed|host-slow|host-unadmitted|host-unrelated|hosts-unsaved|import-login-refused|import-source-down|incomplete|java-disagree|java-down|java-has-database|java-lags|java-rejected-put|java-unconnected|link-blocked|loading|memory-refusing|multicast-lost|no-answer|no-majority|no-multicast-interface|no-multicast-route|partly-loaded|peer-missing|peers-unreadable|refusals|region-full|region-split|remote-refusing|remote-tier|rival-cluster|rotation-waits|secret-needed|separated|settings|settings-unsaved|skewed|slow|sql-witness-differs|sql-witness-on-host|sql-witness-unavailable|sql-witness-unready|stalled|state-lost|stopping|tier|tier-evicts|tier-loss|tier-master|too-few-copies|undefined-auxiliary|unleased|unwritable|writes-unstorable"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Cluster unhealthy"
          description: "lateral status shows a problem that raises no other alert. Either Prometheus does not scrape the host that has the problem, or these rules are outdated."

      - alert: LateralApart
        expr: lateral_health_problems{code="apart"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Isolated"
          description: "lateral status has the details. Why it matters: changes are not delivered between the ends of a missing link. What to do: run lateral doctor on NAME."

      - alert: LateralBackingTier
        expr: lateral_health_problems{code="backing-tier"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Tier unavailable"
          description: "lateral status has the details. Why it matters: while that host is the primary, the keys of that Valkey master cannot be written, and can be read only if they are in memory. What to do: check NAME; it is tried again every second. If it is gone for good, lateral tier off --force continues without its keys."

      - alert: LateralBackupFailed
        expr: lateral_health_problems{code="backup-failed"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Backup failed"
          description: "lateral status has the details. Why it matters: the backups of that host lack the latest writes. What to do: fix that error: the backup directory must exist, be writable for the service, and have free disk space. The host retries by itself. To retry now, on that host: lateral backup."

      - alert: LateralBackupOld
        expr: lateral_health_problems{code="backup-old"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Backup is old"
          description: "lateral status has the details. Why it matters: its latest backup is older than twice the interval of backup-every. What to do: check that no other program deletes the backups. To make a backup now, on that host: lateral backup."

      - alert: LateralBackupOverdue
        expr: lateral_health_problems{code="backup-overdue"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Backup overdue"
          description: "lateral status has the details. Why it matters: the backup is waiting for the disk, for a client that is reading another backup, or for the host to load its data. What to do: on that host: lateral doctor."

      - alert: LateralCertificate
        expr: lateral_health_problems{code="certificate"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Certificate expires"
          description: "lateral status has the details. Why it matters: new TLS connections fail once a certificate has expired. What to do: renew the certificate and replace its files, which are reloaded automatically."

      - alert: LateralCertificateExpired
        expr: lateral_health_problems{code="certificate-expired"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Certificate expired"
          description: "lateral status has the details. Why it matters: new TLS connections fail. What to do: renew the certificate and replace its files, which are reloaded automatically."

      - alert: LateralCertificateNotLoaded
        expr: lateral_health_problems{code="certificate-not-loaded"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: TLS files unusable"
          description: "lateral status has the details. Why it matters: the host keeps using what it has loaded earlier, but only until it restarts. What to do: repair the files on that host before it restarts; they are reloaded automatically."

      - alert: LateralCertificateUnfit
        expr: lateral_health_problems{code="certificate-unfit"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Certificate unfit"
          description: "lateral status has the details. Why it matters: clients that verify the certificate cannot connect to that host. What to do: replace the certificate's files, which are reloaded automatically."

      - alert: LateralClientPath
        expr: lateral_health_problems{code="client-path"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Client port fails"
          description: "lateral status has the details. Why it matters: Sentinel and Cluster clients are given that address, so they cannot fail over to NAME. What to do: on NAME, check the firewall with lateral doctor, and --bind and the --announce flags with lateral config show. If only clients can reach that address, start that host with --announce-check no."

      - alert: LateralClientsFull
        expr: lateral_health_problems{code="clients-full"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Too many clients"
          description: "lateral status has the details. Why it matters: new clients cannot connect. What to do: look for a connection leak with CLIENT LIST, or with INFO on the Sentinel port, which has the same limit. If the limit was lowered, raise maxmemory or the open file limit (LimitNOFILE, ulimit -n). Otherwise raise maxclients on that host (the command asks for the value): lateral config set maxclients -."

      - alert: LateralClockRefused
        expr: lateral_health_problems{code="clock-refused"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Clock is wrong"
          description: "lateral status has the details. Why it matters: timestamps order concurrent writes, so a peer that is ahead by more than MaxClockSkew (500 ms) cannot connect. What to do: check that all hosts use the same NTP servers: timedatectl timesync-status, or chronyc tracking; and restart services that wrote while their clock was ahead."

      - alert: LateralClockSkew
        expr: lateral_health_problems{code="clock-skew"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Clocks differ"
          description: "lateral status has the details. Why it matters: timestamps order concurrent writes, so a peer that is ahead by more than MaxClockSkew (500 ms) cannot connect. What to do: check that all hosts use the same NTP servers: timedatectl timesync-status, or chronyc tracking."

      - alert: LateralClockWrong
        expr: lateral_health_problems{code="clock-wrong"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: A clock is wrong"
          description: "lateral status has the details. Why it matters: TTLs are not affected, but programs on a host with a wrong clock send wrong absolute times. What to do: check that all hosts use the same NTP servers: timedatectl timesync-status, or chronyc tracking."

      - alert: LateralConfigDiffers
        expr: lateral_health_problems{code="config-differs"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Hosts differ"
          description: "lateral status has the details. Why it matters: replies or access depend on which host a client connects to, or on which host is the primary. What to do: give all hosts the same flags and redis.conf, and restart the changed hosts one at a time."

      - alert: LateralConfigOverridden
        expr: lateral_health_problems{code="config-overridden"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Flag without effect"
          description: "lateral status has the details. Why it matters: the cluster's value applies, so the host does not do what its configuration says. What to do: remove the setting from the flags or redis.conf of that host, and restart the host. Or let each host use its own value again: lateral config unset NAME."

      - alert: LateralDataLost
        expr: lateral_health_problems{code="data-lost"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Data lost"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: if the lost state directory still exists, as on a disk that is not mounted, stop Lateral on its host, put the directory back, and start Lateral. Otherwise start all hosts, and continue without the lost writes. On the host with the newest data: lateral takeover."

      - alert: LateralDataMissing
        expr: lateral_health_problems{code="data-missing"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Host stayed down"
          description: "lateral status has the details. Why it matters: that host did not start in time after all hosts had stopped, and its files may have newer data. What to do: start that host, and its data is merged. If it is gone for good, on each host: lateral forget NAME."

      - alert: LateralDiffer
        expr: lateral_health_problems{code="differ"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Replicas differ"
          description: "lateral status has the details. Why it matters: clients get different answers from different hosts. What to do: lateral verify NAME lists the keys; --repair resyncs them."

      - alert: LateralDiskFails
        expr: lateral_health_problems{code="disk-tier"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Disk tier fails"
          description: "lateral status has the details. Why it matters: it continues in memory: evicted elements are lost, and nothing survives a restart. What to do: check NAME; it is tried again every 5 s."

      - alert: LateralDiskTooSmall
        expr: lateral_health_problems{code="disk-too-small"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Disk too small"
          description: "lateral status has the details. Why it matters: only a new snapshot lets Lateral delete its log; if none fits, the log fills the disk and writes are refused. What to do: free or add disk space for NAME, or delete keys."

      - alert: LateralDivergedHostRuns
        expr: lateral_health_problems{code="diverged-host-runs"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host diverged"
          description: "lateral status has the details. Why it matters: the cluster has continued without those writes, and that host serves no clients. What to do: join that host again. Its data is moved to a backup directory, which lateral restore lists as before-join. On that host: lateral join --again."

      - alert: LateralExcluded
        expr: lateral_health_problems{code="excluded"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Left out"
          description: "lateral status has the details. Why it matters: writes with Acks=linked continue without that host; the host is not ready, and its own clients wait until it has caught up. What to do: check CPU, swap and network of NAME; lateral doctor --cluster tests whether large packets pass."

      - alert: LateralFailoverUnreachable
        expr: lateral_health_problems{code="failover-unreachable"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: No client failover"
          description: "lateral status has the details. Why it matters: Sentinel and Cluster clients lose Redis while their own host is down. What to do: on that host, add --bind 0.0.0.0 or LATERAL_BIND=0.0.0.0 and restart it; the cluster also needs a password: lateral config set requirepass -."

      - alert: LateralFalseSuspicions
        expr: lateral_health_problems{code="false-suspicions"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Host pauses"
          description: "lateral status has the details. Why it matters: each time, clients wait for a moment, and the cluster has one in-sync host less until that host has caught up. What to do: check the CPU load and quota, swap and network of NAME. If its pauses are normal, raise down-after above the longest."

      - alert: LateralFilesDamaged
        expr: lateral_health_problems{code="files-damaged"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Files damaged"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: start the other hosts, if there are any. If no host has the data, bring back a backup with lateral restore NAME --replace, or continue without the lost writes: lateral takeover."

      - alert: LateralFilesDeleted
        expr: lateral_health_problems{code="files-deleted"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Files deleted"
          description: "lateral status has the details. Why it matters: Lateral writes the keys and settings again from memory, but a crash just before that would lose them, and deleted backups are gone. What to do: find out what has deleted the files, such as a cleanup job, and keep it out of NAME; the next restart clears this warning."

      - alert: LateralFoundersMissing
        expr: lateral_health_problems{code="founders-missing"} > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Founders missing"
          description: "lateral status has the details. Why it matters: one of those hosts may have the cluster's data, so this host serves no clients. What to do: join or start those hosts, and open the firewall between all hosts. If the cluster runs at other addresses, join it with a new invitation from lateral invite. An exact region needs as many nodes as its Founders says. To start an empty cluster without those hosts, on one host: lateral takeover."

      - alert: LateralFrontierStuck
        expr: lateral_health_problems{code="behind"} > 0 unless on (job) up{job="lateral"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Not confirmed"
          description: "lateral status has the details. Why it matters: that host may serve stale values, and tombstones are kept until it has caught up. What to do: restore its links. If it is gone for good: lateral forget NAME."

      - alert: LateralHostBehind
        expr: lateral_health_problems{code="host-behind"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Host syncing"
          description: "lateral status has the details. Why it matters: the host does not have the latest writes, so it cannot become the primary until it has caught up. What to do: wait; if the host does not catch up, run lateral doctor on NAME, and check its CPU, memory and network; lateral doctor --cluster finds an MTU that drops large packets."

      - alert: LateralHostDiverged
        expr: lateral_health_problems{code="host-diverged"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host diverged"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: join that host again. Its data is moved to a backup directory, which lateral restore lists as before-join. On that host: lateral join --again."

      - alert: LateralHostLacksWrites
        expr: lateral_health_problems{code="host-lacks-writes"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Files behind"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: start the other hosts. If their data is gone for good: lateral takeover."

      - alert: LateralHostLeft
        expr: lateral_health_problems{code="host-left"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host has left"
          description: "lateral status has the details. Why it matters: clients that still use this host would see an empty Redis, so it refuses their commands. What to do: stop Lateral on this host, or put the host into a cluster with lateral join or lateral invite. To use it as an empty standalone server: lateral takeover."

      - alert: LateralHostMissing
        expr: lateral_health_problems{code="host-missing"} > 0 unless on (job) up{job="lateral"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host down"
          description: "lateral status has the details. Why it matters: the cluster has one replica or vote less, and may not survive another failure. What to do: start the host, or restore its network. If it is gone for good, on a ready host: lateral remove NAME."

      - alert: LateralHostOutdated
        expr: lateral_health_problems{code="host-outdated"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host outdated"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: start the other hosts. If their data is gone for good: lateral takeover."

      - alert: LateralHostRefused
        expr: lateral_health_problems{code="host-refused"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host refused"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: give the host the same maxmemory as the other hosts, and restart it. Or make it a light host, which keeps only the keys that it reads: run lateral leave, and join with --light."

      - alert: LateralHostReinstalled
        expr: lateral_health_problems{code="host-reinstalled"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host reinstalled"
          description: "lateral status has the details. Why it matters: its clients would see different data than the clients of the other hosts, so it serves no clients. What to do: to rejoin, run lateral invite on a host of that cluster, and run the printed command here. To start a new cluster anyway: lateral takeover."

      - alert: LateralHostRemoved
        expr: lateral_health_problems{code="host-removed"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Host removed"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: on that host, run lateral join --force with a new invitation, or lateral leave to use it for something else."

      - alert: LateralHostSlow
        expr: lateral_health_problems{code="host-slow"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Host slow"
          description: "lateral status has the details. Why it matters: the clients of that host wait. Writes continue without it if another replica responds promptly, and otherwise they wait too. What to do: check the CPU load and quota, swap, disk and network of NAME; the host is ready again once it has responded promptly for a while."

      - alert: LateralHostUnadmitted
        expr: lateral_health_problems{code="host-unadmitted"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Not admitted"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: start the other hosts, and open the firewall between them. If their addresses have changed, join with a new invitation from lateral invite. If the cluster is gone for good: lateral takeover."

      - alert: LateralHostUnrelated
        expr: lateral_health_problems{code="host-unrelated"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Two clusters"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: if the other hosts were started by mistake, stop them. Otherwise join their cluster, which moves the keys of this host to a backup directory for lateral restore. On that host: lateral join --again."

      - alert: LateralHostsUnsaved
        expr: lateral_health_problems{code="hosts-unsaved"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Hosts not saved"
          description: "lateral status has the details. Why it matters: a change of the primary or of the hosts depends on that file. What to do: free disk space in the host's state directory, or repair the disk."

      - alert: LateralImportLoginRefused
        expr: lateral_health_problems{code="import-login-refused"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Source refuses hosts"
          description: "lateral status has the details. Why it matters: clients still work, but the hosts can neither watch the source nor switch from it. What to do: run lateral import again, with the same URL and the current password in --password-file."

      - alert: LateralImportSourceDown
        expr: lateral_health_problems{code="import-source-down"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Source unreachable"
          description: "lateral status has the details. Why it matters: the clients that are passed through to an import's source get errors. What to do: start the source; after a failover without Sentinel, run lateral import with the new master's URL. If the source is lost for good, end the import, which copies nothing: lateral import --cancel."

      - alert: LateralImportUnfinished
        expr: lateral_health_problems{code="import-unfinished"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Import unfinished"
          description: "lateral status has the details. Why it matters: the applications still depend on that server. What to do: when all applications have moved, switch to Lateral: lateral import --switch."

      - alert: LateralJavaDisagree
        expr: lateral_health_problems{code="java-disagree"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Java nodes disagree"
          description: "lateral status has the details. Why it matters: they wrote concurrently, and JCS keeps the last write to arrive. What to do: lateral verify lists the keys and nodes; writing a key again repairs it."

      - alert: LateralJavaHasDatabase
        expr: lateral_health_problems{code="java-has-database"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Not shared with Java"
          description: "lateral status has the details. Why it matters: a database is never shared with Java nodes, so neither side sees the other's writes and removals. What to do: give it Mode=replicate on all nodes, or remove it from the Java node's cache.ccf."

      - alert: LateralJavaLags
        expr: lateral_health_problems{code="java-lags"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Java node lags"
          description: "lateral status has the details. Why it matters: it serves stale values for that long. What to do: check that the Java process is not paused, and that no firewall drops the connection; a dead connection is replaced within half a minute."

      - alert: LateralJavaNodeDown
        expr: lateral_health_problems{code="java-down"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Java node down"
          description: "lateral status has the details. Why it matters: that Java node receives no changes from this node. What to do: check that the Java process runs, and that NAME is reachable."

      - alert: LateralJavaRejectedPut
        expr: lateral_health_problems{code="java-rejected-put"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Java node rejects puts"
          description: "lateral status has the details. Why it matters: the Java node probably cannot read the value, and it has also missed the changes that were sent just after the put. What to do: look for an exception in the log of the Java process, and repeat recent removals. The warning clears after ten minutes."

      - alert: LateralJavaUnconnected
        expr: lateral_health_problems{code="java-unconnected"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Java node not connected"
          description: "lateral status has the details. Why it matters: this node misses the puts and removals of that Java node, and may serve stale values. What to do: wait half a minute. Otherwise check the firewall, or restart the Java process. JCS 1.3 reconnects only after its next change, unless this node has ReconnectPorts. JCS 2 connects only to the nodes in its TcpServers. Without multicast, the Java host must accept unicast UDP on the discovery port."

      - alert: LateralJavaUntold
        expr: lateral_health_problems{code="java-unsent"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Not sent to Java"
          description: "lateral status has the details. Why it matters: the Java nodes keep their old values of these keys. What to do: lateral stats says why, and shows the region, the class and the last key."

      - alert: LateralLateLogins
        expr: lateral_health_problems{code="late-logins"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Clients do not log in"
          description: "lateral status has the details. Why it matters: either a stranger opens connections, or an application lacks the password or is stalled. What to do: block that address in the firewall, or check the application there."

      - alert: LateralLightUnleased
        expr: lateral_health_problems{code="light-unleased"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: No local reads"
          description: "lateral status has the details. Why it matters: a light host caches no keys while it is slow, while the cluster has a node that merges writes, or while the primary cannot write the list of hosts. What to do: unless the host is slow, give the databases Mode=ordered on all nodes, and check the primary's disk."

      - alert: LateralLinkBlocked
        expr: lateral_health_problems{code="link-blocked"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Peer port blocked"
          description: "lateral status has the details. Why it matters: their link still works, but will not return after a restart. What to do: allow these ports between the hosts; lateral doctor checks the firewall."

      - alert: LateralLinkDown
        expr: lateral_health_problems{code="down"} > 0 unless on (job) up{job="lateral"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Links missing"
          description: "lateral status has the details. Why it matters: changes are not delivered between the ends of a missing link. What to do: check that NAME is running; it reconnects by itself. lateral doctor --cluster tests each pair of hosts in both directions."

      - alert: LateralMemoryFull
        expr: lateral_health_problems{code="memory-full"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Memory is full"
          description: "lateral status has the details. Why it matters: maxmemory-policy decides which keys are evicted. What to do: delete keys, give them shorter TTLs, or give every host more memory: raise LATERAL_MAXMEMORY, or the memory limit of the container or pod, and restart the hosts one at a time."

      - alert: LateralMemoryLow
        expr: lateral_health_problems{code="memory-low"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Memory is low"
          description: "lateral status has the details. Why it matters: when the limit is reached, writes that need memory are refused. What to do: delete keys, give them shorter TTLs, or give every host more memory: raise LATERAL_MAXMEMORY, or the memory limit of the container or pod, and restart the hosts one at a time."

      - alert: LateralMemoryRefusing
        expr: lateral_health_problems{code="memory-refusing"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Out of memory"
          description: "lateral status has the details. Why it matters: writes that need memory are refused. What to do: delete keys, give them shorter TTLs, or give every host more memory: raise LATERAL_MAXMEMORY, or the memory limit of the container or pod, and restart the hosts one at a time."

      - alert: LateralMeshIncomplete
        expr: lateral_health_problems{code="incomplete"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Incomplete"
          description: "lateral status has the details. Why it matters: changes are not delivered between the ends of a missing link. What to do: list the links of all services of this host: lateral mesh."

      - alert: LateralMulticastLost
        expr: lateral_health_problems{code="multicast-lost"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Multicast lost"
          description: "lateral status has the details. Why it matters: the links still work, and return after a restart, but a new host would not find the cluster. What to do: let the firewalls and switches pass multicast again; a switch with IGMP snooping needs a querier. Or list some hosts in TcpServers on all hosts. To see which direction fails: lateral doctor --cluster."

      - alert: LateralNoAnswer
        expr: lateral_health_problems{code="no-answer"} > 0 unless on (job) up{job="lateral"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: No answer"
          description: "lateral status has the details. Why it matters: the process hangs or has exited, so its state is unknown. What to do: read the service's log, and restart the service."

      - alert: LateralNoMajority
        expr: lateral_health_problems{code="no-majority"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: No quorum"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: start the other hosts, or restore the network. If those hosts are gone for good, on one host with data: lateral takeover."

      - alert: LateralNoMulticastInterface
        expr: lateral_health_problems{code="no-multicast-interface"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: No interface for discovery"
          description: "lateral status has the details. Why it matters: that node finds no new host, and no new host finds it. What to do: correct Interface or UdpDiscoveryAddr in the ccf, and restart the service; or bring the interface up. To list the interfaces: lateral doctor."

      - alert: LateralNoMulticastRoute
        expr: lateral_health_problems{code="no-multicast-route"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: No multicast route"
          description: "lateral status has the details. Why it matters: discovery finds only the nodes of that host, so new hosts miss its changes. What to do: add the route that lateral doctor prints, or in the ccf set Interface, or turn discovery off with UdpDiscoveryEnabled=false."

      - alert: LateralNoWitness
        expr: lateral_health_problems{code="no-witness"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: No witness"
          description: "lateral status has the details. Why it matters: if the primary's machine fails, the other host serves nothing until that machine returns, or until you run lateral takeover. What to do: add a witness. Join a third machine with lateral join --witness, or use a SQL server that runs on neither host: lateral config set sql-witness -."

      - alert: LateralNotPersisting
        expr: lateral_health_problems{code="disk"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Not on disk"
          description: "lateral status has the details. Why it matters: the host's files are missing recent writes, or are about to fill their disk. What to do: free disk space in the host's state directory, or repair the disk; Lateral catches up by itself, so do not stop it."

      - alert: LateralNotReady
        expr: lateral_health_problems{code="loading"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Loading"
          description: "lateral status has the details. Why it matters: the host is not ready, so a load balancer sends it no clients. What to do: wait; if the host stays unready, look for unreachable hosts and missing links in lateral status."

      - alert: LateralOpen
        expr: lateral_health_problems{code="open"} > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }}: No cluster secret"
          description: "lateral status has the details. Why it matters: any host that reaches the port may join. What to do: make a secret with lateral keygen, and remove LATERAL_ALLOW_UNAUTHENTICATED or AllowUnauthenticatedPeers once all hosts have it."

      - alert: LateralOpenBesidePassword
        expr: lateral_health_problems{code="open-beside-password"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Peers need no secret"
          description: "lateral status has the details. Why it matters: whoever reaches its port for peers can read and change all keys. What to do: follow \"Adding a secret to a running cluster\" in docs/jcs/security.md."

      - alert: LateralPartlyLoaded
        expr: lateral_health_problems{code="partly-loaded"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Partly loaded"
          description: "lateral status has the details. Why it matters: it is served, and may lack keys that peers hold. What to do: lateral verify NAME lists the keys; --repair resyncs them."

      - alert: LateralPeerLags
        expr: lateral_health_problems{code="slow"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Slow peer"
          description: "lateral status has the details. Why it matters: reads there are stale for that long, and writes that wait for acknowledgements are delayed. What to do: check CPU, swap and network of NAME; if two hosts report each other, start with the host that more peers report."

      - alert: LateralPeerMissing
        expr: lateral_health_problems{code="peer-missing"} > 0 unless on (job) up{job="lateral"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Peer missing"
          description: "lateral status has the details. Why it matters: it may be running behind a partition, so invalidated regions keep their values only for LinkTimeout, or for StaleMax if that is set. What to do: restore its links. If it is gone for good: lateral forget NAME."

      - alert: LateralPeersUnreadable
        expr: lateral_health_problems{code="peers-unreadable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Former peers unknown"
          description: "lateral status has the details. Why it matters: it has had peers before, and exchanges no changes with them. What to do: if there should be no other host, remove the file, and restart the service. Otherwise find out why multicast fails: lateral doctor."

      - alert: LateralPersistBesideSmall
        expr: lateral_health_problems{code="persist-beside-small"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Partial copy"
          description: "lateral status has the details. Why it matters: a host that restarts may mistake that partial copy for all the data, so removed keys can return and writes can be lost. What to do: give that host Persist and the same limits as the other hosts, or give the region Mode=ordered."

      - alert: LateralRefusals
        expr: lateral_health_problems{code="refusals"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Clients get errors"
          description: "lateral status has the details. Why it matters: clients get errors for valid commands. What to do: the application's log shows the error's cause. BUSY means a slow script, OOM a memory limit, and LOADING a host without a primary, as during a failover. To list the limits: lateral config show."

      - alert: LateralRegionEmptied
        expr: lateral_health_problems{code="dropped"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Region cleared"
          description: "lateral status has the details. Why it matters: invalidations may have been missed, so the region was emptied rather than served stale; reads miss until it has filled again. What to do: look for a crashed node or a missing link at that time; a larger LogBytes covers longer outages."

      - alert: LateralRegionFull
        expr: lateral_health_problems{code="region-full"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Limit reached"
          description: "lateral status has the details. Why it matters: writes that need more memory are refused. What to do: delete keys, or raise that limit on all hosts."

      - alert: LateralRegionSplit
        expr: lateral_health_problems{code="region-split"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Region split"
          description: "lateral status has the details. Why it matters: what one node writes or removes is missing or stale on the other. What to do: give both nodes the same files and discovery settings, without TcpServers, and restart the changed node. If two services on one host belong to separate clusters, give them different values of ClusterName."

      - alert: LateralRegionUnwritable
        expr: lateral_health_problems{code="unwritable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Writes refused"
          description: "lateral status has the details. Why it matters: every write to it fails on that host. What to do: follow the message; lateral status lists unreachable hosts and missing links."

      - alert: LateralRemoteAway
        expr: lateral_health_problems{code="remote-tier"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Remote tier unavailable"
          description: "lateral status has the details. Why it matters: memory may be stale: WhenLinkDown applies. What to do: check NAME; it is tried again every second."

      - alert: LateralRemoteBehind
        expr: lateral_health_problems{code="remote-behind"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Remote tier lags"
          description: "lateral status has the details. Why it matters: other readers of the tier get older values. What to do: check the load and the network of NAME."

      - alert: LateralRemoteRefusing
        expr: lateral_health_problems{code="remote-refusing"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Remote tier refuses"
          description: "lateral status has the details. Why it matters: writes are queued or refused, and other readers of the tier get older values. What to do: check the role, memory and ACL of NAME."

      - alert: LateralRemovedHostRuns
        expr: lateral_health_problems{code="removed-host-runs"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Removed host runs"
          description: "lateral status has the details. Why it matters: applications that still use that host get errors. What to do: on that host, run lateral join --again to bring it back, or lateral leave to use it for something else."

      - alert: LateralReplicaFull
        expr: lateral_health_problems{code="evicting"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Evicting"
          description: "lateral status has the details. Why it matters: a limit in the cache.ccf is reached, so keys are evicted before they expire; an evicted session is a logged-out user. What to do: raise MaxObjects or MaxBytes of NAME on all nodes, or shorten the TTLs of its elements."

      - alert: LateralRivalCluster
        expr: lateral_health_problems{code="rival-cluster"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Two clusters"
          description: "lateral status has the details. Why it matters: the clients of the two sides see different data, and can both get the same lock. What to do: choose the side whose data to give up, and run lateral leave on all but one of its hosts. This moves the last host's data to a backup directory, and joins it to the other side: lateral join --again."

      - alert: LateralRotationWaits
        expr: lateral_health_problems{code="rotation-waits"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Old secret valid"
          description: "lateral status has the details. Why it matters: earlier invitations and removed hosts can still use the old secret. What to do: start, repair or upgrade that host, or remove it with lateral remove; the rotation then finishes by itself."

      - alert: LateralSameIdentity
        expr: lateral_health_problems{code="same-identity"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Cloned host"
          description: "lateral status has the details. Why it matters: the value identifies a host, so commands, peers or clients may take one machine for the other. What to do: give each machine its own value, and restart it. The name of a host is its hostname, unless --host sets another."

      - alert: LateralSecretNeeded
        expr: lateral_health_problems{code="secret-needed"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Secret needed"
          description: "lateral status has the details. Why it matters: the hosts do not see each other's changes. What to do: if those nodes belong to another installation, set a ClusterName. For Java nodes, or a cluster that is running without a secret, start the service with LATERAL_ALLOW_UNAUTHENTICATED=true. Otherwise make a secret on one host, unless it has one, copy it to the other hosts, and restart the services (without the package, use the directory of cache.ccf): lateral keygen /etc/lateral/cluster.secret tar -C /etc/lateral -c cluster.secret | ssh HOST tar -C /etc/lateral -x."

      - alert: LateralSeparated
        expr: lateral_health_problems{code="separated"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Disconnected"
          description: "lateral status has the details. Why it matters: the host is not ready, so a load balancer sends it no clients. What to do: run lateral doctor on NAME."

      - alert: LateralSettingsDiffer
        expr: lateral_health_problems{code="settings"} > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Settings differ"
          description: "lateral status has the details. Why it matters: clients get different answers from these hosts. What to do: give all hosts the same value, and restart the changed hosts one at a time; a reload does not apply it."

      - alert: LateralSettingsUnsaved
        expr: lateral_health_problems{code="settings-unsaved"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Settings not saved"
          description: "lateral status has the details. Why it matters: the host's disk lacks the latest settings, users or function libraries, and a restart without the other hosts would undo them. What to do: free disk space in the host's state directory, or repair the disk; Lateral saves them by itself."

      - alert: LateralSkewed
        expr: lateral_health_problems{code="skewed"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Changes rejected"
          description: "lateral status has the details. Why it matters: the writer's clock is more than MaxClockSkew ahead. What to do: synchronise the clocks; lateral doctor --cluster shows their offsets."

      - alert: LateralSlowDisk
        expr: lateral_health_problems{code="slow-disk"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Slow disk"
          description: "lateral status has the details. Why it matters: with appendfsync always, a write is acknowledged only when the disks have it. What to do: use a faster disk. Or accept that a power failure can lose the last second of writes, in one database (appendfsync-dbN) or in all: lateral config set appendfsync everysec."

      - alert: LateralSqlWitnessDiffers
        expr: lateral_health_problems{code="sql-witness-differs"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: SQL servers differ"
          description: "lateral status has the details. Why it matters: if a host stops responding now, the other host serves nothing until you run lateral takeover. What to do: check DNS, proxies and poolers on both hosts, or give an address that means the same server on both: lateral config set sql-witness -."

      - alert: LateralSqlWitnessOnHost
        expr: lateral_health_problems{code="sql-witness-on-host"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: SQL witness on a host"
          description: "lateral status has the details. Why it matters: if that machine fails, the other host loses its peer and the witness at once, and serves nothing until you run lateral takeover. What to do: use a SQL server on a third machine. To accept the risk instead, give the same URL again, and confirm it at the prompt or with --yes: lateral config set sql-witness -."

      - alert: LateralSqlWitnessOnHostAccepted
        expr: lateral_health_problems{code="sql-witness-on-host-accepted"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: SQL witness on a host"
          description: "lateral status has the details. Why it matters: if that machine fails, the other host loses its peer and the witness at once, and serves nothing until you run lateral takeover. What to do: use a SQL server on a third machine: lateral config set sql-witness -."

      - alert: LateralSqlWitnessSharesPool
        expr: lateral_health_problems{code="sql-witness-shares-pool"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: SQL pool shared"
          description: "lateral status has the details. Why it matters: during a failover, workers that wait for Redis can hold all connections of the pool, and the failover then waits for those workers. What to do: give the witness a SQL user of its own, as docs/reference/sql-witness.md shows, or bypass the pooler. Then give the new URL: lateral config set sql-witness -."

      - alert: LateralSqlWitnessUnavailable
        expr: lateral_health_problems{code="sql-witness-unavailable"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: SQL witness down"
          description: "lateral status has the details. Why it matters: if the other host stops responding now, this host's clients wait for that host or for the SQL server, and may need lateral takeover. What to do: correct the reported error on the SQL server, or in the network. If the server's address or password has changed, give the new URL: lateral config set sql-witness -."

      - alert: LateralSqlWitnessUnencrypted
        expr: lateral_health_problems{code="sql-witness-unencrypted"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: SQL password exposed"
          description: "lateral status has the details. Why it matters: whoever can read that traffic, or reaches the port for peers, gets the password. What to do: follow \"Adding a secret to a running cluster\" in docs/jcs/security.md, and then change the SQL password."

      - alert: LateralSqlWitnessUnready
        expr: lateral_health_problems{code="sql-witness-unready"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: SQL witness unready"
          description: "lateral status has the details. Why it matters: if a host stops responding now, the other host serves nothing until you run lateral takeover. What to do: if this lasts, check that nothing else changes the witness's table, and that both hosts can write to their disks. Then test the URL again: lateral config set sql-witness -."

      - alert: LateralStalled
        expr: lateral_health_problems{code="stalled"} > 0 unless on (job) up{job="lateral"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Link stalled"
          description: "lateral status has the details. Why it matters: the host is paused or overloaded, or the network drops its packets; the link is closed after LinkTimeout. What to do: lateral doctor --cluster tests each pair of hosts in both directions."

      - alert: LateralStateLost
        expr: lateral_health_problems{code="state-lost"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: State lost"
          description: "lateral status has the details. Why it matters: the other hosts may have the cluster's data, so this host serves no clients. What to do: start another host, or restore the state directory. If no host has the data, start an empty cluster, on one host: lateral takeover."

      - alert: LateralStopping
        expr: lateral_health_problems{code="stopping"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Stopping"
          description: "lateral status has the details. Why it matters: the host is not ready, so a load balancer sends it no clients. What to do: use another host."

      - alert: LateralStrangers
        expr: lateral_health_problems{code="strangers"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Peers refused"
          description: "lateral status has the details. Why it matters: either a misconfigured peer or an unauthorized host. What to do: if it is a peer: give the host without data the invitation or cluster.secret of the other host (lateral keygen --show prints fingerprints), or a valid certificate of the same CA, and check the clocks."

      - alert: LateralStrictUnserved
        expr: lateral_health_problems{code="unleased"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Lease missing"
          description: "lateral status has the details. Why it matters: every get of a strict region goes to the source. What to do: restart that node, or remove it with lateral forget."

      - alert: LateralTierAcl
        expr: lateral_health_problems{code="tier-acl"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Tier lacks rights"
          description: "lateral status has the details. Why it matters: without +info evictions go unnoticed and a failover can lose writes, without +wait heavy writing is slower, without +eval trimming frees no memory in a full Valkey, without +asking the keys of a moving slot fail, and without +persist every key has a TTL there. What to do: add these rules with ACL SETUSER on every server of the tier."

      - alert: LateralTierDropsWrites
        expr: lateral_health_problems{code="tier"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Writes dropped"
          description: "lateral status has the details. Why it matters: the disk or remote tier is failing or cannot keep up. What to do: lateral doctor checks the tiers; lateral stats shows their queues."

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
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Tier lacks a replica"
          description: "lateral status has the details. Why it matters: writes no longer wait for it, so a failover or crash of that master can lose keys. What to do: bring the replica back; if it was removed on purpose, this warning clears after a day."

      - alert: LateralTlsHandshakes
        expr: lateral_health_problems{code="tls-handshakes"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: TLS handshakes fail"
          description: "lateral status has the details. Why it matters: that client cannot connect. What to do: if it is one of your clients, correct its TLS settings or this host's certificate. The host's log lists other such clients."

      - alert: LateralTooFewCopies
        expr: lateral_health_problems{code="too-few-copies"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Too few replicas"
          description: "lateral status has the details. Why it matters: clients get NOREPLICAS. What to do: start or add a host, or accept fewer replicas: lateral config set NAME 0."

      - alert: LateralUndefinedAuxiliary
        expr: lateral_health_problems{code="undefined-auxiliary"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Undefined auxiliary"
          description: "lateral status has the details. Why it matters: the region runs without that auxiliary, so its changes may not reach the other nodes. What to do: correct the line, and restart that service."

      - alert: LateralUnknownVariable
        expr: lateral_health_problems{code="unknown-variable"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Variable without effect"
          description: "lateral status has the details. Why it matters: the variable has no effect, so a password or a limit may be missing. What to do: correct or remove the variable, and restart that host; lateral run --help lists the variables."

      - alert: LateralWritesCollide
        expr: lateral_health_problems{code="colliding"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Writes collide"
          description: "lateral status has the details. Why it matters: in a replicated region each node decides alone, so counters, locks and queues go wrong. What to do: set jcs.region.NAME.cacheattributes.Mode=ordered on all nodes, and restart them."

      - alert: LateralWritesUnstorable
        expr: lateral_health_problems{code="writes-unstorable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Writes refused"
          description: "lateral status has the details. Why it matters: clients get MISCONF, and can only read. What to do: free disk space in the state directory of one host, or repair its disk; writes then resume by themselves."
