// SPDX-License-Identifier: Apache-2.0

package health

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/setting"
)

func ofRegion(r cache.RegionStatus) cache.Status {
	r.Region, r.Ready = "R", r.Unready == ""
	return cache.Status{Regions: []cache.RegionStatus{r}}
}

func ofEndpoint(e cache.EndpointStatus) cache.Status {
	e.Endpoint, e.ID = "E", "1"
	return cache.Status{Endpoints: []cache.EndpointStatus{e}}
}

func ofOrder(o cache.OrderStatus) cache.Status { return cache.Status{Order: &o} }

var localSQLServer = cache.SQLWitnessHost{Name: "b/s", State: cache.SQLWitnessReachable, ServerIsLocal: true}

func ofSQLWitnessHost(h cache.SQLWitnessHost) cache.Status {
	return ofOrder(cache.OrderStatus{SQLWitness: &cache.SQLWitnessStatus{Used: true, Hosts: []cache.SQLWitnessHost{h}}})
}

func ofHost(state string) cache.Status {
	return ofOrder(cache.OrderStatus{Hosts: []cache.HostStatus{{ID: "1", State: cache.HostCurrent}, {ID: "2", Name: "b/s", State: state}}})
}

func slowHost() cache.Status {
	st := ofHost(cache.HostCurrent)
	st.Order.Hosts[1].Slow = true
	return st
}

func ofLink(l cache.LinkStatus) cache.Status {
	l.Protocol, l.From, l.To = "mesh", cache.Party{Host: "a", Service: "s"}, cache.Party{Host: "b", Service: "s"}
	return ofEndpoint(cache.EndpointStatus{Links: []cache.LinkStatus{l}})
}

func differing(key, effect string) cache.Status {
	return ofLink(cache.LinkStatus{Differences: []cache.SettingDifference{{Region: "R", Key: key, Effect: effect,
		Here: cache.Setting{Value: "1"}, There: cache.Setting{Value: "2"}}}})
}

func smallPeer() cache.Status {
	st := differing(PersistKey, "")
	st.Endpoints[0].Links[0].Differences[0].There.Value = "true"
	st.Regions = []cache.RegionStatus{{}}
	st.Regions[0].Region, st.Regions[0].Mode, st.Regions[0].Stats.Evictions = "R", "replicate", 1
	return st
}

func unlinked(reason string) cache.Status {
	return ofEndpoint(cache.EndpointStatus{Members: []cache.Member{{ID: "1", Addr: "a", Receive: true}, {ID: "2", Addr: "b", Receive: true}},
		Matrix: []cache.Row{{ID: "1", Down: map[string]string{"2": reason}}}})
}

func warned(code string) cache.Status {
	return cache.Status{Persistence: &cache.PersistenceStatus{Warnings: []string{"x"}, Causes: map[string]cache.Cause{"x": {Code: code}}}}
}

// examples maps each health code to a status of the node a/s that triggers it, and to the expected problem text.
var examples = map[string]struct {
	status cache.Status
	text   string
}{
	"open":                   {ofEndpoint(cache.EndpointStatus{Security: cache.Security{Open: "x"}}), "endpoint E: x"},
	"import-unfinished":      {cache.Status{Access: cache.ClientAccess{ImportSource: "b:1"}}, "b:1 is in charge: clients are passed through to it, because its import is not finished"},
	"import-login-refused":   {cache.Status{Access: cache.ClientAccess{ImportRefusal: "x"}}, "the source of an import refuses the login of a/s: x"},
	"import-source-down":     {cache.Status{Access: cache.ClientAccess{ImportFailure: "x"}}, "a/s: x"},
	"certificate":            {ofCertificateUntil(time.Hour), "a/s: TLS for peers: the certificate x expires at 2030-01-01T13:00:00Z"},
	"certificate-not-loaded": {cache.Status{TLS: []cache.TLSStatus{{Use: cache.TLSForTier, LoadError: "x"}}}, "a/s cannot load its TLS files for the tier: x"},
	"certificate-unfit":      {cache.Status{TLS: []cache.TLSStatus{{Use: cache.TLSForClients, Defect: "x"}}}, "a/s: TLS for Redis clients: x"},
	"tls-handshakes":         {cache.Status{TLS: []cache.TLSStatus{{RecentFailure: "b: x"}}}, "a/s has had a failed TLS handshake in the last minute, from b: x"},
	"strangers":              {ofEndpoint(cache.EndpointStatus{Security: cache.Security{Strangers: []cache.Stranger{{Addr: "b", Why: "x", Count: 2}}}}), "refused: neighbour b: x (2 times)"},
	"secret-needed": {ofEndpoint(cache.EndpointStatus{Security: cache.Security{Outsiders: []string{"10.0.0.2"}}}),
		"a/s has no cluster secret, so it does not link with the nodes at 10.0.0.2"},
	"no-multicast-route": {ofEndpoint(cache.EndpointStatus{Group: "224.0.0.1:6780", MissingRoute: "ip route add 224.0.0.0/8 dev eth0"}),
		"a/s has no multicast route to 224.0.0.1:6780"},
	"no-multicast-interface": {ofEndpoint(cache.EndpointStatus{NoInterface: "eth9: x"}), "discovery on a/s has no usable interface: eth9: x"},
	"multicast-lost": {ofEndpoint(cache.EndpointStatus{Group: "224.0.0.1:6780", Unheard: []string{"b/s.E", "b/t.E"}, UnheardCause: "x"}),
		"a/s no longer hears the multicast of b in 224.0.0.1:6780: x"},
	"peers-unreadable": {ofEndpoint(cache.EndpointStatus{PeersUnreadable: "x", Members: []cache.Member{{Host: "a"}}}),
		"a/s has found no other host, and cannot read its remembered peers: x"},
	"peer-missing": {ofEndpoint(cache.EndpointStatus{MissingPeers: []cache.MissingPeer{{Name: "b/s.E"}, {Name: "b/s.F"}}}),
		"b/s has been unreachable since 0001-01-01 00:00:00 UTC"},
	"java-lags": {ofEndpoint(cache.EndpointStatus{Links: []cache.LinkStatus{
		{Protocol: "jcs-3", To: cache.Party{Addr: "b"}, Since: time.Time{}.Add(-time.Minute), Lag: cache.Lag{Millis: 9000}},
		{Protocol: "jcs-3", To: cache.Party{Addr: "just reconnected"}, Lag: cache.Lag{Millis: 9000}}}}), "the Java node at b lags by 9s"},
	"undefined-auxiliary": {cache.Status{UndefinedAuxiliaries: []string{"cache.ccf:3: x"}}, "a/s: cache.ccf:3: x"},
	"java-down":           {ofEndpoint(cache.EndpointStatus{JavaDown: map[string]string{"b": "x"}}), "Java node at b: x"},
	"java-unconnected": {ofEndpoint(cache.EndpointStatus{JavaUnconnected: []cache.UnconnectedJavaNode{{Addr: "b", Discovered: true, Ambiguous: true}}}),
		"the Java node at b (or another on its host) has not connected to a/s, and sends it no changes"},
	"java-one-way": {ofEndpoint(cache.EndpointStatus{JavaUnconnected: []cache.UnconnectedJavaNode{{Addr: "b"}}}),
		"the Java node at b, known only from TcpServers, has not connected to a/s, and sends it no changes"},
	"java-rejected-put": {ofEndpoint(cache.EndpointStatus{JavaRejectedPuts: map[string]string{"b": "k"}}), "the Java node at b closed its connection from a/s after a put of k"},
	"java-disagree":     {ofEndpoint(cache.EndpointStatus{Observed: &cache.Observed{Crossed: 2}}), "the Java nodes that a/s observes disagree on 2 keys"},
	"settings":          {differing("K", "x"), "region R: K is 1 on a/s, but 2 on b/s: x"},
	"remark":            {differing("K", ""), "region R: K is 1 on a/s, but 2 on b/s"},
	"config-differs":    {differingConfig("timeout"), "timeout is 1 on a/s (--flag), but 2 on b/s"},
	"config-overridden": {cache.Status{Overridden: []cache.Override{{Name: "timeout", Own: cache.Setting{Value: "1", Where: "--timeout"}, InForce: cache.Setting{Value: "2", Where: "cluster"}}}},
		"a/s: timeout 1 of --timeout has no effect; it is 2 (cluster)"},
	"sql-witness-unavailable": {ofSQLWitnessHost(cache.SQLWitnessHost{Name: "a/s", Self: true, State: cache.SQLWitnessFailing, Problem: "x"}), "a/s cannot use the SQL witness: x"},
	"sql-witness-differs":     {ofOrder(cache.OrderStatus{SQLWitness: &cache.SQLWitnessStatus{Disagrees: true}}), "the URL of the SQL witness leads the two hosts to different servers"},
	"sql-witness-unready":     {ofOrder(cache.OrderStatus{SQLWitness: &cache.SQLWitnessStatus{FailingFor: SQLWitnessGrace}}), "the hosts reach the SQL witness, but it has not become ready for a failover"},
	"sql-witness-on-host":     {ofSQLWitnessHost(localSQLServer), "the SQL witness runs on the machine of host b/s"},
	"sql-witness-on-host-accepted": {ofOrder(cache.OrderStatus{SQLWitness: &cache.SQLWitnessStatus{LocalAccepted: true, Hosts: []cache.SQLWitnessHost{localSQLServer}}}),
		"the SQL witness runs on the machine of host b/s"},
	"sql-witness-shares-pool": {ofSQLWitnessHost(cache.SQLWitnessHost{SharesPool: true}), "the SQL witness is reached through a pooler, and may share its pool with an application"},
	"sql-witness-unencrypted": {ofOrder(cache.OrderStatus{SQLWitness: &cache.SQLWitnessStatus{Unencrypted: true}}), "the password of the SQL witness travels between the hosts over unencrypted links"},
	"removed-host-runs":       {ofOrder(cache.OrderStatus{RemovedHosts: []string{"b/s"}}), "host b/s was removed from the cluster, but is still running"},
	"unknown-variable":        {cache.Status{UnknownVariables: []string{"X: unknown"}}, "a/s: X: unknown"},
	"config-remark":           {differingConfig("maxmemory"), "maxmemory is 1 on a/s (--flag), but 2 on b/s"},
	"persist-beside-small":    {smallPeer(), "a/s evicts keys of region R and has no files, while a peer has Persist"},
	"persist-differs":         {differing(PersistKey, ""), "Persist is 1 in s, and 2 in b/s"},
	"disk":                    {cache.Status{Persistence: &cache.PersistenceStatus{Problems: []string{"x", "y"}}}, "a/s: x; y"},
	"unrestored":              {warned("of a newer service"), "a/s: x"},
	"failover-unreachable": {cache.Status{Access: cache.ClientAccess{FailoverObstacle: "it has no password"}, Order: &cache.OrderStatus{Primary: "a/s",
		Hosts: []cache.HostStatus{{Name: "a/s", State: cache.HostCurrent, Self: true, Primary: true}, {Name: "b/s", State: cache.HostCurrent}}}},
		"clients cannot fail over to a/s, because it has no password"},
	"client-path":         {failingPath(false), "a/s cannot use the Redis port that b/s announces, b:1: x"},
	"client-path-unknown": {failingPath(true), "a/s cannot test the Redis port that b/s announces, b:1: x"},
	"no-other-host":       {ofEndpoint(cache.EndpointStatus{Members: []cache.Member{{Host: "a"}}}), "a/s has heard no other host, and discovery is off"},
	"region-split":        {splitRegion(), "a/s and b/s exchange no changes of region R: UdpDiscoveryPort is 1 on a/s, but 2 on b/s"},
	"same-identity":       {clonedHost(), "host is a on both 10.0.0.1 and 10.0.0.2"},
	"open-beside-password": {cache.Status{Access: cache.ClientAccess{Password: true}, Endpoints: []cache.EndpointStatus{{Security: cache.Security{Open: "x"}}}},
		"a/s has a password for clients, but admits peers without a secret"},
	"rotation-waits": {ofEndpoint(cache.EndpointStatus{Security: cache.Security{Rotation: &cache.Rotation{Pending: true, Awaited: []cache.AwaitedHost{{Name: "b/s", Why: "x"}}}}}),
		"the old secret is still valid, because the rotation waits for b/s (x)"},
	"backup-failed":       {cache.Status{Backup: &cache.BackupStatus{Error: "x"}}, "the regular backup of a/s has failed: x"},
	"backup-overdue":      {cache.Status{Backup: &cache.BackupStatus{Overdue: true}}, "the regular backup of a/s is overdue"},
	"light-unleased":      {ofOrder(cache.OrderStatus{Primary: "b/s", Light: new(cache.LightStatus)}), "a/s sends all its reads to the primary"},
	"volatile":            {warned(Volatile), "a/s: x"},
	"files-deleted":       {warned(FilesDeleted), "a/s: x"},
	"disk-too-small":      {warned(DiskTooSmall), "a/s: x"},
	"data-missing":        {warned(DataMissing), "a/s: x"},
	"founders-missing":    {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleFounding}), "a/s waits for the other hosts of a new cluster"},
	"host-reinstalled":    {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleReinstalled}), "a/s was about to start a new cluster, but an existing cluster expects a host at its address"},
	"files-damaged":       {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleDamaged}), "a/s waits, because the data files with the latest writes were damaged or missing"},
	"state-lost":          {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleNoState}), "a/s has lost its state directory, and waits for another host of its cluster"},
	"host-left":           {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleLeft}), "a/s has left its cluster"},
	"host-missing":        {ofHost(cache.HostMissing), "host b/s is unreachable"},
	"false-suspicions":    {ofOrder(cache.OrderStatus{FalseSuspicions: []cache.FalseSuspicions{{Host: "b/s", Count: 3, Longest: time.Second}}}), "host b/s was taken for dead 3 times within an hour, but was only silent for up to 1s"},
	"host-slow":           {slowHost(), "host b/s is slow"},
	"data-lost":           {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleDataLost}), "a/s waits, because a host that may have had the latest writes has lost its data"},
	"host-behind":         {ofHost(cache.HostBehind), "host b/s is syncing"},
	"host-unadmitted":     {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleUnadmitted}), "a/s has not reached the cluster that invited it"},
	"host-refused":        {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleRefused, Problem: "x"}), "a/s is refused: x"},
	"host-removed":        {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleRemoved}), "a/s was removed from its cluster; lateral join --force with a new invitation brings it back, or lateral join --again if the secret was kept"},
	"host-outdated":       {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleOutdated}), "a/s is outdated, and waits for the hosts that continued without it"},
	"no-majority":         {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleNoMajority}), "a/s can reach neither a primary nor a quorum to elect one"},
	"settings-unsaved":    {ofOrder(cache.OrderStatus{UnsavedSettings: "x"}), "a/s cannot save the cluster's settings: x"},
	"hosts-unsaved":       {ofOrder(cache.OrderStatus{Unsaved: "x"}), "a/s cannot write the list of hosts: x"},
	"unwritable":          {ofRegion(cache.RegionStatus{Unwritable: "{node}"}), "region R refuses writes on a/s: {node}"},
	"region-full":         {ofRegion(cache.RegionStatus{Full: "x"}), "region R is full: x"},
	"backing-tier":        {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Stage: "on", Missing: time.Minute, Why: "x"}}}), "a/s cannot use the tier that has the keys: x"},
	"tier-master":         {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Stage: "on", Works: true, RejectedMaster: "x"}}}), "a/s stays with the known master of the tier: x"},
	"tier-loss":           {cache.Status{Order: &cache.OrderStatus{TierLoss: "x"}}, "Valkey has lost keys: x"},
	"tier-evicts":         {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Stage: "on", Evicts: "x"}}}), "the Valkey at x"},
	"tier-replica":        {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Stage: "on", LacksReplica: []string{"v:7"}}}}), "a replica of the Valkey at v:7 is down or stuck"},
	"tier-acl":            {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Stage: "on", Denied: []string{"+info"}}}}), "the user of the Valkey tier lacks +info"},
	"remote-behind":       {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Works: true, Lag: time.Minute}}}), "the remote tier of region R lags by 1m0s"},
	"backup-old":          {cache.Status{Now: time.Time{}.Add(3 * time.Hour), Backup: &cache.BackupStatus{Every: time.Hour}}, "a/s has no recent backup"},
	"remote-refusing":     {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Refuses: "x"}}}), "the remote tier of region R refuses writes: x"},
	"writes-unstorable":   {ofOrder(cache.OrderStatus{Unstorable: true}), "writes are refused, because the disk of a/s cannot store them and no other host can take over"},
	"slow-disk":           {ofOrder(cache.OrderStatus{SlowSync: 35 * time.Millisecond}), "writes wait 35ms for the disk of a/s"},
	"too-few-copies":      {ofOrder(cache.OrderStatus{UnmetMinReplicas: 2}), "writes are refused: min-replicas-to-write is 2, and fewer replicas are in sync"},
	"java-has-database":   {ofRegion(cache.RegionStatus{JavaNode: "x"}), "region R is a database on a/s, but x uses it too"},
	"partly-loaded":       {ofRegion(cache.RegionStatus{Incomplete: "x"}), "region R on a/s is incomplete: x"},
	"unleased":            {ofEndpoint(cache.EndpointStatus{Leases: []cache.LeaseStatus{{Addr: "b", Why: "x"}}}), "a/s E: strict regions bypass memory: no lease from b: x"},
	"evicted":             {ofRegion(cache.RegionStatus{Mode: "ordered", MaxObjects: 5, Stats: cache.Stats{Evictions: 2}}), "a/s: region R has been full: 2 keys were evicted since the start (MaxObjects=5)"},
	"memory-full":         {cache.Status{Memory: cache.MemoryStatus{Full: true}}, "a/s: memory is full, and keys with a TTL are evicted"},
	"memory-low":          {cache.Status{Memory: cache.MemoryStatus{Limit: 200, DataLimit: 100, Data: 80}}, "a/s: keys that may not be evicted fill 80% of the memory, so writes will soon be refused"},
	"memory-refusing":     {cache.Status{Memory: cache.MemoryStatus{Refusing: true, Peer: "b/s"}}, "a/s: memory is full at b/s, so writes are refused"},
	"disk-tier":           {ofRegion(cache.RegionStatus{Disks: []cache.DiskStatus{{Why: "x"}}}), "region R of s has no disk: x"},
	"remote-tier":         {ofRegion(cache.RegionStatus{Remotes: []cache.RemoteStatus{{Name: "V", Why: "x"}}}), "region R of s has had no invalidations from V for 0s: x"},
	"clock-refused":       {unlinked("x (MaxClockSkew): y"), "no link of a with b: x"},
	"clock-skew":          {ofLink(cache.LinkStatus{Skew: -time.Second}), "the clock of b is 1s behind this host's"},
	"certificate-expired": {ofCertificateUntil(-time.Hour), "a/s: TLS for peers: the certificate x is no longer valid: it expired at 2030-01-01T11:00:00Z"},
	"clock-wrong": {cache.Status{Order: &cache.OrderStatus{}, Endpoints: ofLink(cache.LinkStatus{Skew: time.Hour}).Endpoints},
		"the clock of b is 1h0m0s ahead of this host's"},
	"host-diverged":      {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleDiverged}), "a/s has writes that its cluster lacks, and keeps them in its data directory"},
	"diverged-host-runs": {ofOrder(cache.OrderStatus{DivergedHosts: []string{"b/s"}}), "host b/s has returned with writes that the cluster lacks"},
	"rival-cluster":      {ofOrder(cache.OrderStatus{RivalHosts: []string{"b/s"}}), "host b/s serves a second cluster, because both sides of a partition have taken over"},
	"host-lacks-writes": {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleLacksWrites}),
		"a/s has started from files that lack writes, and waits for the hosts that may have them"},
	"host-unrelated": {ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleUnrelated}),
		"a/s belongs to a second cluster of the same name, with different data"},
	"stopping":      {cache.Status{Stopping: true}, "a/s: it is stopping, and is handing over its sessions"},
	"separated":     {ofEndpoint(cache.EndpointStatus{Apart: "x"}), "a/s: x"},
	"loading":       {ofRegion(cache.RegionStatus{Unready: "x"}), "a/s: region R: x"},
	"too-few-nodes": {text: "0 of 2 nodes are known"},
	"no-answer":     {text: "service t does not answer: x"},
}

// ofCertificateUntil returns the status of a node whose certificate for peers has the given time left.
func ofCertificateUntil(left time.Duration) cache.Status {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	own := cache.CertificateStatus{Source: "x", NotBefore: now.AddDate(-1, 0, 0), NotAfter: now.Add(left)}
	return cache.Status{Now: now, TLS: []cache.TLSStatus{{Use: cache.TLSForPeers, Certificates: []cache.CertificateStatus{own}}}}
}

func TestExamples(t *testing.T) {
	for _, c := range Conditions {
		if c.Find == nil {
			continue
		}
		e, ok := examples[c.Code]
		if !ok {
			t.Errorf("%s has no example", c.Code)
			continue
		}
		e.status.Host, e.status.Service = "a", "s"
		cluster := Cluster{Nodes: []cache.Status{e.status}, Wanted: 2, Unanswered: map[string]error{"t": errors.New("x")}}
		if got := cluster.Select(func(o *Condition) bool { return o == c }); len(got) != 1 || got[0].Text != e.text {
			t.Errorf("%s: %+v, want %q", c.Code, got, e.text)
		}
		if c.brief && !slices.Equal(Reasons(&e.status), e.status.Reasons()) {
			t.Errorf("%s: the reasons %+v are not those of the public API", c.Code, Reasons(&e.status))
		}
	}
}

func TestHealthyNodesHaveNoProblems(t *testing.T) {
	cluster := Of(ofLink(cache.LinkStatus{Skew: clockSkewWarning}),
		cache.Status{Persistence: &cache.PersistenceStatus{}},
		ofRegion(cache.RegionStatus{Mode: "invalidate", Stats: cache.Stats{Evictions: 1},
			Disks: []cache.DiskStatus{{Works: true}}, Remotes: []cache.RemoteStatus{{Works: true}}}))
	if got := cluster.Problems(); len(got) > 0 || !cluster.Mesh().Complete {
		t.Errorf("problems = %+v, want none and a complete mesh", got)
	}
}

// TestRows checks that each condition has the fields it needs to appear correctly in every output.
func TestRows(t *testing.T) {
	alerts := map[string]bool{"LateralDown": true, "LateralUnhealthy": true}
	checks := []string{"", "clock", "disk-tier", CheckLinks, "memory", "persistence", "regions", "remote-tier", "security", CheckSQLWitness}
	for _, c := range Conditions {
		demand := func(ok bool, what string) {
			if !ok {
				t.Errorf("%s needs %s", c.Code, what)
			}
		}
		if !regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`).MatchString(c.Code) {
			t.Fatalf("%q is not lowercase words with hyphens", c.Code)
		}
		demand(!c.Advisory || (c.Level == Warning && c.Unready == "" && !c.Fault && !c.Unsettled), "to fail the status, as it fails another check")
		demand(c.Level > OK || (c.Unready == "" && !c.Fault && !c.Unsettled), "a Level that fails the status")
		demand(Lookup(c.Code) == c, "a code of its own")
		if c.HasAlert() {
			demand(!alerts[ruleOf(c).name], "an alert name of its own")
			alerts[ruleOf(c).name] = true
		}
		demand(c.Find != nil || (c.Unready == "" && !c.Fault && !c.Unsettled), "Find for its effects")
		demand(c.Find != nil || c.Sampled || c.Code == Incomplete || c.Code == NoWitness, "Find or Sampled") // Evaluate adds those two
		demand(!slices.Contains([]string{c.Headline, c.Sentence, c.Why, c.Remedy}, ""), "Headline, Sentence, Why and Remedy")
		demand(slices.Contains([]string{TopicMesh, TopicAgreement, TopicLoss, TopicSpeed, TopicSurvival}, c.Topic), "a Topic")
		demand(c.Unready == "" || slices.Contains(cache.ReasonNames, c.Unready), "one of cache.ReasonNames")
		demand(slices.Contains(checks, c.Check), "a Check that lists problems")
		demand(!strings.Contains(c.Describe(Problem{}).Text, "{"), "known placeholders")
		advice := strings.NewReplacer("{subject}", "", "{arg}", "", "{hostarg}", "", "{number}", "").Replace(c.Why + c.Remedy)
		demand(!strings.Contains(advice, "{"), "Why and Remedy that depend on the subject alone, which is what peers send")
	}
}

func differingConfig(name string) cache.Status {
	return cache.Status{Differences: []cache.HostDifference{{Name: name, Peer: cache.Party{Host: "b", Service: "s"},
		Here: cache.Setting{Value: "1", Where: "--flag"}, There: cache.Setting{Value: "2"}}}}
}

func TestDifferentPasswordsAreNamed(t *testing.T) {
	st := cache.Status{Host: "a", Service: "lateral"}
	for host, value := range map[string]string{"b": "checksum 1", "c": "checksum 1", "d": "checksum 1", "e": setting.OpenAccess} {
		st.Differences = append(st.Differences, cache.HostDifference{Name: setting.Access, Peer: cache.Party{Host: host, Service: "lateral"},
			Here: cache.Setting{Value: "checksum 2"}, There: cache.Setting{Value: value}})
	}
	const want = "the password or the users on b, c, d and e differ from those on a; clients need no password on e"
	if got := Of(st).Problems(); len(got) != 1 || got[0].Text != want {
		t.Errorf("problems = %+v, want %q", got, want)
	}
}

func TestMissingTwinIsRemovedByItsID(t *testing.T) {
	st := ofHost(cache.HostMissing)
	st.Order.Hosts[0].Name = "b/s"
	if got := Of(st).Problems(); len(got) != 1 || !strings.HasSuffix(got[0].Remedy, "lateral remove 2") {
		t.Errorf("problems = %+v, want one with the remedy lateral remove 2", got)
	}
}

// A remedy lists only steps that are possible and still needed, also in the report that the other hosts get.
func TestAdviceFitsTheState(t *testing.T) {
	withHost := func(obstacle string, h cache.HostStatus) cache.Status {
		h.ID, h.Name = "3", "c/s"
		st := ofHost(cache.HostCurrent)
		st.Order.Obstacle, st.Order.Hosts = obstacle, append(st.Order.Hosts, h)
		return st
	}
	withAccess := func(obstacle string, password bool) cache.Status {
		st := ofHost(cache.HostCurrent)
		st.Access = cache.ClientAccess{FailoverObstacle: obstacle, Password: password}
		return st
	}
	for _, c := range []struct {
		status         cache.Status
		want, unwanted string
	}{
		{withHost("", cache.HostStatus{State: cache.HostMissing}), "lateral remove", "takeover"},
		{withHost(cache.ObstacleOutdated, cache.HostStatus{State: cache.HostMissing}), "start the host", "lateral remove"},
		{withHost(cache.ObstacleDataLost, cache.HostStatus{State: cache.HostMissing, DataLost: true}), "c/s has lost its data", "start the host"},
		{withHost(cache.ObstacleOutdated, cache.HostStatus{State: cache.HostBehind}), "is outdated", "is syncing"},
		{withHost("", cache.HostStatus{State: cache.HostBehind, Witness: true}), "is joining", "is syncing"},
		{withAccess(cache.FailoverNoPassword, false), "requirepass", "--bind"},
		{withAccess(cache.FailoverLoopback, true), "--bind", "requirepass"},
		{withAccess(cache.FailoverIPVersion, true), "--announce-ip", "--bind"},
	} {
		s, got := Evaluate(&c.status, ReportOf(&c.status, nil)), ""
		for _, p := range slices.Concat(s.Problems, s.Warnings) {
			got += p.Text + ": " + p.Remedy + "\n"
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, c.unwanted) {
			t.Errorf("advice = %q, want %q and no %q", got, c.want, c.unwanted)
		}
	}
}
