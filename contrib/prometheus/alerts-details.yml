# SPDX-License-Identifier: Apache-2.0
#
# Optional alerts, one for each problem. A single fault can raise several of them.
# How to set them up: docs/reference/metrics.md.
# Generated from internal/ops/health by make generate.
# Tried with: promtool test rules contrib/prometheus/alerts_test.yml
# The job is called lateral; severity: critical pages, warning is for
# the day, info is for a dashboard.
groups:
  - name: lateral-details
    rules:
      - alert: LateralBackupFailed
        expr: lateral_health_problems{code="backup-failed"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Backup failed"
          description: "lateral status has the details. Why it matters: the backups of that host lack the latest writes. What to do: fix that error: the backup directory must exist, be writable for the service, and have free disk space. The host retries by itself. To retry now, on that host: lateral backup."

      - alert: LateralBackupOverdue
        expr: lateral_health_problems{code="backup-overdue"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Backup overdue"
          description: "lateral status has the details. Why it matters: the backup is waiting for the disk, for a client that is reading another backup, or for the host to load its data. What to do: on that host: lateral doctor."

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

      - alert: LateralClockRefused
        expr: increase(lateral_links_refused_clock_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses a peer whose clock is wrong"
          description: "The peer cannot connect until its clock is corrected. lateral status shows which peer it is."

      - alert: LateralClockSkew
        expr: abs(lateral_link_clock_skew_seconds) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.peer }} differs by {{ $value }} s from that of {{ $labels.instance }}"
          description: "A peer that differs by more than MaxClockSkew (0.5 s) cannot connect. Check NTP on both hosts."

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
        expr: lateral_persist_missing_nodes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves without the data of {{ $value }} nodes"
          description: "These nodes stayed down after all nodes had stopped; lateral status lists them. Start them, or remove them with lateral forget."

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
        expr: lateral_frontier_age_seconds > 300 or lateral_frontier_known == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.endpoint }} of {{ $labels.instance }} waits for a member"
          description: "Tombstones are kept until the member is back or removed. lateral forget lists the missing members, and removes one."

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
        expr: lateral_health_problems{code="host-missing"} > 0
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

      - alert: LateralMemoryLow
        expr: lateral_health_problems{code="memory-low"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Memory is low"
          description: "lateral status has the details. Why it matters: when the limit is reached, writes that need memory are refused. What to do: delete keys, give them shorter TTLs, or give every host more memory: raise LATERAL_MAXMEMORY, or the memory limit of the container or pod, and restart the hosts one at a time."

      - alert: LateralMeshIncomplete
        expr: lateral_mesh_complete == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees an incomplete mesh"
          description: "A link is down, a setting differs, a region refuses writes, or a disk fails. lateral status on a host says which and why."

      - alert: LateralNoMajority
        expr: lateral_health_problems{code="no-majority"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: No quorum"
          description: "lateral status has the details. Why it matters: the host is not ready, and serves no data. What to do: start the other hosts, or restore the network. If those hosts are gone for good, on one host with data: lateral takeover."

      - alert: LateralNotReady
        expr: lateral_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not been ready for five minutes"
          description: "GET /readyz lists the reasons; lateral_unready_reasons counts them."

      - alert: LateralOpen
        expr: lateral_endpoint_open == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.endpoint }} of {{ $labels.instance }} accepts unauthenticated peers"
          description: "There is no cluster secret; lateral keygen makes one (docs/jcs/security.md)."

      - alert: LateralOpenBesidePassword
        expr: lateral_health_problems{code="open-beside-password"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Peers need no secret"
          description: "lateral status has the details. Why it matters: whoever reaches its port for peers can read and change all keys. What to do: follow \"Adding a secret to a running cluster\" in docs/jcs/security.md."

      - alert: LateralPeerLags
        expr: lateral_link_lag_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is {{ $value | humanizeDuration }} behind {{ $labels.instance }}"
          description: "The peer is connected, but does not acknowledge changes: it is overloaded, or the network drops packets."

      - alert: LateralPeerSynced
        expr: increase(lateral_log_fallen_cursors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A peer of {{ $labels.instance }} fell behind the start of the change log"
          description: "It was resynced, and its invalidated regions were cleared. A larger LogBytes covers longer outages."

      - alert: LateralPersistBesideSmall
        expr: lateral_health_problems{code="persist-beside-small"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Partial copy"
          description: "lateral status has the details. Why it matters: a host that restarts may mistake that partial copy for all the data, so removed keys can return and writes can be lost. What to do: give that host Persist and the same limits as the other hosts, or give the region Mode=ordered."

      - alert: LateralPropagationSlow
        expr: histogram_quantile(0.99, sum by (instance, endpoint, peer, le) (rate(lateral_link_propagation_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One change in a hundred takes {{ $value | humanizeDuration }} from {{ $labels.instance }} to {{ $labels.peer }}"
          description: "Changes arrive, but late."

      - alert: LateralProtocolErrors
        expr: increase(lateral_protocol_errors_total[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} closes connections because of invalid input"
          description: "Another program connects to its port, or a peer is faulty. The log has the address."

      - alert: LateralRefusals
        expr: lateral_health_problems{code="refusals"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Clients get errors"
          description: "lateral status has the details. Why it matters: clients get errors for valid commands. What to do: LOADING means that the host had no primary, as during a failover. For any other error, the application's log shows the cause. To list the limits: lateral config show."

      - alert: LateralRegionSplit
        expr: lateral_health_problems{code="region-split"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Region split"
          description: "lateral status has the details. Why it matters: what one node writes or removes is missing or stale on the other. What to do: give both nodes the same files and discovery settings, without TcpServers, and restart the changed node. If two services on one host belong to separate clusters, give them different values of ClusterName."

      - alert: LateralRemovedHostRuns
        expr: lateral_health_problems{code="removed-host-runs"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Removed host runs"
          description: "lateral status has the details. Why it matters: applications that still use that host get errors. What to do: on that host, run lateral join --again to bring it back, or lateral leave to use it for something else."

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

      - alert: LateralSettingsDiffer
        expr: lateral_mesh_settings_differing > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} and its peers differ in {{ $value }} settings"
          description: "Clients get different answers from them. lateral status shows the configuration lines."

      - alert: LateralSettingsUnsaved
        expr: lateral_health_problems{code="settings-unsaved"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Settings not saved"
          description: "lateral status has the details. Why it matters: the host's disk lacks the latest settings, users or function libraries, and a restart without the other hosts would undo them. What to do: free disk space in the host's state directory, or repair the disk; Lateral saves them by itself."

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

      - alert: LateralStateLost
        expr: lateral_health_problems{code="state-lost"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: State lost"
          description: "lateral status has the details. Why it matters: the other hosts may have the cluster's data, so this host serves no clients. What to do: start another host, or restore the state directory. If no host has the data, start an empty cluster, on one host: lateral takeover."

      - alert: LateralStrangers
        expr: lateral_endpoint_strangers > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value }} neighbours"
          description: "They have a different secret, or do not belong to this cluster. lateral doctor lists them."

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
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: Variable without effect"
          description: "lateral status has the details. Why it matters: the variable has no effect, so a password or a limit may be missing. What to do: correct or remove the variable, and restart that host; lateral run --help lists the variables."

      - alert: LateralWritesUnstorable
        expr: lateral_health_problems{code="writes-unstorable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: Writes refused"
          description: "lateral status has the details. Why it matters: clients get MISCONF, and can only read. What to do: free disk space in the state directory of one host, or repair its disk; writes then resume by themselves."
