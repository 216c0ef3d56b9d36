// SPDX-License-Identifier: Apache-2.0

package backing_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/db/backing"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/internal/testutil/valkeytest"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/restore"
)

const (
	tierHost = 9

	smallMemory = 16 << 20
	largeMemory = 1 << 30
	// Together, the pages are about three times as much data as fits in smallMemory.
	pages, pageSize = 800, 32 << 10
)

// A rig is a cluster of hosts with little memory, and the Valkey deployment that can store their evicted keys.
type rig struct {
	*cluster.Cluster
	server string
	valkey *valkeytest.Valkey // nil if the test uses real servers
}

func small(_ int, config *lateral.Config) { config.MaxMemory = smallMemory }

func run(t *testing.T, o cluster.Options, test func(r rig)) { runWithMasters(t, 1, o, test) }

func runWithMasters(t *testing.T, masters int, o cluster.Options, test func(r rig)) {
	o.SimulatesTier, o.ConfigureNode = true, small
	cluster.Run(t, o, func(c *cluster.Cluster) {
		valkey, addr := c.StartTier(tierHost, masters)
		test(rig{c, addr, valkey})
	})
}

func (r rig) ask(host int, request backing.Request) (report backing.Report) {
	r.T.Helper()
	text, _ := json.Marshal(request)
	reply, err := node.OfNode(r.Nodes[host].Node).Tier().Ask(context.Background(), text)
	if err == nil {
		err = json.Unmarshal(reply, &report)
	}
	if err != nil {
		r.T.Fatal(err)
	}
	return report
}

func onRequest(server string) backing.Request {
	r := backing.Request{Action: backing.TurnOn}
	r.Server.Servers, r.Server.KeyPrefix = []string{server}, "lateral"
	return r
}

var offRequest = backing.Request{Action: backing.TurnOff}

// turn sends a request about the backing tier to the last running host, and waits until the tier reaches the
// wanted stage.
func (r rig) turn(request backing.Request, want backing.Stage) {
	r.T.Helper()
	report := r.ask(r.last(), request)
	if report.Refusal != "" {
		r.T.Fatalf("tier request was refused: %+v", report)
	}
	r.awaitStage(want)
}

func (r rig) last() int { return r.Running()[len(r.Nodes)-1] }

// awaitStage waits until the backing tier is in the wanted stage on every host except r.Light.
func (r rig) awaitStage(want backing.Stage) {
	r.T.Helper()
	lab.Eventually(r.T, 5*time.Minute, func() error {
		if report := r.ask(r.last(), backing.Request{Action: backing.Show}); report.Stage != want {
			return fmt.Errorf("the tier is not %s: %+v", want, report)
		}
		for host, n := range r.Nodes {
			if stage := stageOf(n); stage != want && host != r.Light {
				return fmt.Errorf("on h%d the tier is %s", host, stage)
			}
		}
		return nil
	})
}

func stageOf(n *cluster.Node) backing.Stage {
	for _, region := range n.Status().Regions {
		if len(region.Remotes) > 0 {
			return backing.Stage(region.Remotes[0].Stage)
		}
	}
	return backing.Off
}

func (r rig) turnOn() {
	r.T.Helper()
	r.turn(onRequest(r.server), backing.On)
}

func (r rig) expectRefusal(request backing.Request, want string) {
	r.T.Helper()
	if report := r.ask(r.last(), request); !strings.Contains(report.Refusal, want) {
		r.T.Errorf("tier report = %+v, want the refusal %q", report, want)
	}
}

// setMemory sets every host's memory limit and waits until the peers know it. Use it only in virtual time.
func (r rig) setMemory(bytes int64) {
	r.beginSettingMemory(bytes)
	time.Sleep(time.Second)
}

func (r rig) beginSettingMemory(bytes int64) {
	r.ConfigureNode = func(_ int, config *lateral.Config) { config.MaxMemory = bytes }
	for _, n := range r.Nodes {
		n.SetMaxMemory(bytes)
	}
}

func page(i int) string { return fmt.Sprintf("%0*d", pageSize, i) }

func writePages(conn *respconn.Conn, count int) {
	conn.T.Helper()
	for i := 0; i < count && !conn.T.Failed(); i++ {
		conn.Expect("OK", "SET", fmt.Sprint("page", i), page(i))
	}
}

func expectPages(conn *respconn.Conn, count int) {
	conn.T.Helper()
	for i := range count {
		if got := conn.Do("GET", fmt.Sprint("page", i)); got != page(i) {
			conn.T.Fatalf("page%d is %.60q, want its zero-padded number", i, got)
		}
	}
}

var everyType = []string{"SET text v", "SET timed v EX 9000", "RPUSH list a b", "SADD set a", "ZADD sorted 2 b 1 a", "HSET hash f 1 g 2",
	"HEXPIRE hash 9000 FIELDS 1 g", "XADD stream 1-1 f v", "XGROUP CREATE stream group 0", "XREADGROUP GROUP group c STREAMS stream >"}

const typedKeys = 7

func expectEveryType(conn *respconn.Conn) {
	conn.T.Helper()
	for request, want := range map[string]string{"GET text": "v", "TTL text": "#-1", "EXPIRE timed 8000 GT": "#0", "EXPIRE timed 9001 NX": "#0",
		"GET timed": "v", "LRANGE list 0 -1": "[a b]", "SMEMBERS set": "[a]", "ZRANGE sorted 0 -1": "[a b]", "HGET hash f": "1",
		"HEXPIRE hash 9001 NX FIELDS 1 g": "[#0]", "XPENDING stream group": "[#1 1-1 1-1 [[c 1]]]"} {
		conn.Expect(want, strings.Fields(request)...)
	}
}

// meanwhile calls step repeatedly in a goroutine. The stop function ends the loop and returns the number of calls.
func meanwhile(step func(i int)) (stop func() int) {
	ctx, cancel := context.WithCancel(context.Background())
	steps := make(chan int)
	go func() {
		i := 0
		for ; ctx.Err() == nil; i++ {
			step(i)
			time.Sleep(200 * time.Microsecond)
		}
		steps <- i
	}()
	return func() int {
		cancel()
		return <-steps
	}
}

// backUp writes a backup of a host to a temporary file, as lateral backup does.
func (r rig) backUp(host int) (_ *os.File, keys int) {
	r.T.Helper()
	ctx := context.Background()
	snapshot, err := r.Nodes[host].Server.Snapshot(ctx)
	r.check(err)
	defer snapshot.Close()
	plan, err := snapshot.Plan(ctx, backup.Options{})
	r.check(err)
	file, err := os.CreateTemp(r.Dir(), "")
	r.check(err)
	r.T.Cleanup(func() { file.Close() })
	r.check(snapshot.Write(ctx, file, backup.Options{}, plan))
	return file, plan.Keys
}

// restore replaces the data with a backup file, and returns the name of the restore point that undoes this.
func (r rig) restore(host int, file *os.File) (undo string) {
	r.T.Helper()
	conn, err := r.Dial(context.Background(), host, cluster.TrustedPort)
	r.check(err)
	config := importer.Config{Target: conn, Existing: importer.Flush, Scope: &restore.Scope{}, Progress: func(importer.Progress) {}, Note: func(string) {}}
	result, err := importer.File(context.Background(), config, file)
	r.check(err)
	return result.Undo
}

func (r rig) check(err error) {
	r.T.Helper()
	if err != nil {
		r.T.Fatal(err)
	}
}
