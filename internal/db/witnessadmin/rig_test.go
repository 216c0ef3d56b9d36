// SPDX-License-Identifier: Apache-2.0

package witnessadmin_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

const (
	password   = "s3cr3t-of-sql"
	witnessURL = "mysql://app:" + password + "@db/shop"
	shownURL   = "mysql://app@db/shop"
)

// A rig is a cluster in virtual time whose hosts use fake SQL servers.
type rig struct {
	*cluster.Cluster
	sql *fakeServers
}

func run(t *testing.T, o cluster.Options, test func(testing.TB, rig)) {
	t.Helper()
	t.Parallel()
	sql := newFakeServers()
	o.OpenWitness = sql.opener
	cluster.Run(t, o, func(c *cluster.Cluster) { test(c.T, rig{c, sql}) })
}

// tool sends a command as the lateral tool on a host would, and returns the reply.
func (r rig) tool(host int, args ...string) string {
	r.T.Helper()
	conn, err := r.Dial(r.T.Context(), host, cluster.TrustedPort)
	if err != nil {
		r.T.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	return respconn.New(r.T, conn).Do(args...)
}

// config runs lateral config on a host, and returns the settings afterwards.
func (r rig) config(host int, args ...string) (settings map[string]cache.Setting) {
	r.T.Helper()
	reply := r.tool(host, append([]string{"LATERAL.CONFIG"}, args...)...)
	if err := json.Unmarshal([]byte(reply), &settings); err != nil {
		r.T.Fatalf("config %s on h%d = %s, want the settings", args[0], host, reply)
	}
	return settings
}

func (r rig) turnOn(host int) { r.T.Helper(); r.config(host, "set", "sql-witness", witnessURL) }

// expectRefusal checks that a host refuses a URL with an error that contains want, and that no host's setting changes.
func (r rig) expectRefusal(host int, url, want string) {
	r.T.Helper()
	before := r.config(host, "show")["sql-witness"].Value
	reply := r.tool(host, "LATERAL.CONFIG", "set", "sql-witness", url)
	if !strings.Contains(reply, "nothing was changed: "+want) || strings.Contains(reply, password) {
		r.T.Errorf("reply of h%d = %.300s, want a refusal with %q and without the password", host, reply, want)
	}
	r.expectSetting("sql-witness", before)
}

// expectSetting checks the value of a setting on all running hosts.
func (r rig) expectSetting(name, want string) {
	r.T.Helper()
	for _, host := range r.Running() {
		if got := r.config(host, "show")[name].Value; got != want {
			r.T.Errorf("%s on h%d = %q, want %q", name, host, got, want)
		}
	}
}

func (r rig) witness(host int) cache.SQLWitnessStatus {
	if w := r.Nodes[host].Status().Order.SQLWitness; w != nil {
		return *w
	}
	return cache.SQLWitnessStatus{}
}

// health returns what lateral status shows on a host, given the reports of the listed other hosts.
func (r rig) health(host int, others ...int) health.Status {
	var reports []health.Report
	for _, h := range append([]int{host}, others...) {
		st := r.Nodes[h].Status()
		reports = append(reports, health.ReportOf(&st, health.Reasons(&st)))
	}
	st := r.Nodes[host].Status()
	return health.Evaluate(&st, reports...)
}

// await waits for a condition, for at most maxWait of virtual time.
func (r rig) await(what string, maxWait time.Duration, holds func() bool) {
	r.T.Helper()
	for end := time.Now().Add(maxWait); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			r.T.Fatalf("waited %v for %s", maxWait, what)
		}
	}
}

func (r rig) awaitReady(hosts ...int) {
	r.T.Helper()
	for _, host := range hosts {
		r.await("a ready SQL witness", 20*time.Second, func() bool { return r.witness(host).Ready })
	}
}

// expectFailover checks that the replica serves within 3 seconds after the primary has lost both the replica and the SQL
// server, and that the primary does not.
func (r rig) expectFailover() (oldPrimary, newPrimary int) {
	r.T.Helper()
	primary, replica := r.AwaitPrimary(), r.Replicas()[0]
	r.awaitReady(primary, replica)
	r.Client(primary).Expect("OK", "SET", "k", "v")
	r.sql.with(func() { r.sql.down[primary] = true })
	r.Partition(primary, replica)
	r.await("the failover", 3*time.Second, func() bool { return r.Nodes[replica].Status().Order.IsPrimary && r.Nodes[replica].Ready() == nil })
	r.Client(replica).Expect("v", "GET", "k")
	if node.OfNode(r.Nodes[primary].Node).Replicator().Reads.HasLease() {
		r.T.Errorf("the old primary h%d has a lease alongside the new primary", primary)
	}
	r.await("the old primary to be unready", 3*time.Second, func() bool { return r.Nodes[primary].Ready() != nil })
	return primary, replica
}

func expectText(t testing.TB, s health.Status, want string) {
	t.Helper()
	if text := strings.Join(s.Survives.Text, "\n"); !strings.Contains(text, want) {
		t.Errorf("the status says:\n%s\nwant %q in it", text, want)
	}
}

// backup saves a host's data, and returns the file.
func (r rig) backup(host int) string {
	r.T.Helper()
	dir := filepath.Join(r.Dir(), fmt.Sprint("h", host))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		r.T.Fatal(err)
	}
	r.Client(host).Expect("OK", "SAVE")
	file, err := os.ReadFile(filepath.Join(dir, "dump.rdb"))
	if err != nil {
		r.T.Fatal(err)
	}
	return string(file)
}
