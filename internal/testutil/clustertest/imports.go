// SPDX-License-Identifier: Apache-2.0

package clustertest

import (
	"context"
	"fmt"
	"net"
	"os"

	"lateral/internal/testutil/cluster"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/restore"
)

const ImportedKeys = 3000 // in each of two databases

func Generation(value string) (entries []rdb.Entry) {
	for i := range 2 * ImportedKeys {
		entries = append(entries, rdb.Entry{Database: i / ImportedKeys, Key: fmt.Sprint("k", i%ImportedKeys), Value: rdb.Value{Text: value}})
	}
	return entries
}

// An ImportRun simulates one run of lateral import. The host defaults to 2.
type ImportRun struct {
	Restores string
	Host     int
	Existing importer.Policy
	Evict    bool
	Scope    *restore.Scope
	Force    bool
	Waiting  func() // called while another import runs
	Midway   func() // called once, when some keys are stored and others are not
	Confirm  func(irreversible bool, effects ...string) error

	Conn      net.Conn
	Interrupt func()
}

func (r *ImportRun) Load(c *cluster.Cluster, entries []rdb.Entry) (importer.Result, error) {
	f, err := os.CreateTemp(c.Dir(), "")
	if err != nil {
		c.T.Fatal(err)
	}
	defer f.Close()
	w := rdb.NewWriter(f, rdb.Redis74, 0)
	for i := range entries {
		w.Write(&entries[i])
	}
	w.Close()
	return r.LoadFile(c, f)
}

func (r *ImportRun) LoadFile(c *cluster.Cluster, f *os.File) (_ importer.Result, err error) {
	if r.Host == 0 {
		r.Host = 2
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.Interrupt = cancel
	r.Conn, err = c.Dial(ctx, r.Host, cluster.TrustedPort)
	if err != nil {
		c.T.Fatal(err)
	}
	progress := func(p importer.Progress) {
		if r.Waiting != nil && p.Phase == importer.Waiting {
			r.Waiting()
		}
		if r.Midway != nil && p.Phase == importer.Loading && p.Done > p.Total/3 && p.Done < p.Total {
			r.Midway()
			r.Midway = nil
		}
	}
	result, err := importer.File(ctx, importer.Config{Target: r.Conn, Existing: r.Existing, Evict: r.Evict, Scope: r.Scope, Restores: r.Restores, Confirm: r.Confirm, Progress: progress, Note: func(string) {}}, f)
	if r.Midway != nil {
		c.T.Fatalf("the import ended without calling midway: %v", err)
	}
	return result, err
}

func (r *ImportRun) MustLoad(c *cluster.Cluster, entries []rdb.Entry) {
	c.T.Helper()
	if _, err := r.Load(c, entries); err != nil {
		c.T.Fatal(err)
	}
}

// RecallOn connects the client that lateral restore uses to a host. PassBytes is minimal, to exercise reading a
// restore point in several passes.
func RecallOn(c *cluster.Cluster, host int) *archiveclient.Client {
	conn, err := c.Dial(context.Background(), host, cluster.TrustedPort)
	if err != nil {
		c.T.Fatal(err)
	}
	ignore := func(string) {}
	return &archiveclient.Client{Conn: respclient.New(conn, 0), PassBytes: 1, Progress: ignore, Note: ignore}
}

func PointsOn(c *cluster.Cluster, host int, name string, want int) []archiveclient.Entry {
	c.T.Helper()
	all, notes, err := RecallOn(c, host).List()
	matches, _ := archiveclient.Match(all, name)
	if err != nil || len(matches) != want {
		c.T.Fatalf("h%d lists %+v, want %d of %s: %v %v", host, all, want, name, notes, err)
	}
	return matches
}

func (r *ImportRun) Restore(c *cluster.Cluster, name string, databases ...int) (importer.Result, error) {
	c.T.Helper()
	e := &PointsOn(c, r.Host, name, 1)[0]
	f, err := RecallOn(c, r.Host).Open(context.Background(), e)
	if err != nil {
		return importer.Result{}, err
	}
	defer f.Close()
	r.Existing, r.Scope = importer.Flush, &restore.Scope{Regions: e.Regions(), Databases: databases, Force: r.Force}
	// As with lateral restore, these kinds of point keep the other keys.
	if e.Kind.IsPartial() || e.Kind == archive.BeforeLimit {
		r.Existing = importer.Merge
	}
	return r.LoadFile(c, f)
}

func RestoreOn(c *cluster.Cluster, host int, name string, databases ...int) (undo string) {
	c.T.Helper()
	result, err := (&ImportRun{Host: host}).Restore(c, name, databases...)
	if err != nil {
		c.T.Fatal(err)
	}
	return result.Undo
}
