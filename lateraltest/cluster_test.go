// SPDX-License-Identifier: Apache-2.0

package lateraltest_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/lateraltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestExamples(t *testing.T) {
	t.Run("session", sessionOutlivesItsNode)
	t.Run("partition", bothSidesWrite)
}

// Nodes notice both a full and a one-way partition, and Heal repairs both.
func TestFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 4)
		for _, fault := range []func(){
			func() { c.Partition(0, 1) },
			func() { c.Block(3, 0) },
		} {
			fault()
			time.Sleep(10 * time.Second)
			if c.Node(0).Mesh().Complete || c.Node(3).Mesh().Complete {
				t.Error("a node reports a complete mesh during the fault")
			}
			c.Heal()
			c.WaitComplete()
		}
		c.Cut(0, 1)
		c.AssertConverged()
	})
}

// Delay sets how long a write takes to reach the other node.
func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2)
		a, b := lateraltest.In(c, 0, "R", lateral.Text), lateraltest.In(c, 1, "R", lateral.Text)
		c.Delay(0, 1, 300*time.Millisecond)
		if err := a.Put(t.Context(), "k", "v"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(250 * time.Millisecond)
		if _, ok, _ := b.Get(t.Context(), "k"); ok {
			t.Error("the write arrived within 250 ms, despite a delay of 300 ms")
		}
		time.Sleep(100 * time.Millisecond)
		if _, ok, _ := b.Get(t.Context(), "k"); !ok {
			t.Error("the write has not arrived after 350 ms, with a delay of 300 ms")
		}
	})
}

// Kill loses a node's undelivered writes, while Stop delivers them first.
func TestKillAndStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 3)
		c.Delay(0, 1, 50*time.Millisecond)
		c.Delay(0, 2, 50*time.Millisecond)
		write := func(i int, key string) {
			if err := lateraltest.In(c, i, "R", lateral.Text).Put(t.Context(), key, "v"); err != nil {
				t.Fatal(err)
			}
		}
		write(0, "lost")
		c.Kill(0)
		c.Restart(0)
		c.AssertConverged()
		write(0, "kept")
		if err := c.Stop(0); err != nil {
			t.Fatal(err)
		}
		c.AssertConverged()
		for key, want := range map[string]bool{"lost": false, "kept": true} {
			if _, ok, _ := lateraltest.In(c, 1, "R", lateral.Text).Get(t.Context(), key); ok != want {
				t.Errorf("key %s found = %v, want %v", key, ok, want)
			}
		}
	})
}

// Configuration files passed to New replace the default file.
func TestFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := strings.ReplaceAll(lateraltest.Default, "Sessions", "Mine")
		c := lateraltest.New(t, 2, ccf.Source{Name: "cache.ccf", Data: []byte(text)})
		for _, r := range c.Node(1).Status().Regions {
			if r.Region == "Sessions" {
				t.Error("the default file is read, too")
			}
		}
		if c.Len() != 2 {
			t.Errorf("Len = %d, want 2", c.Len())
		}
	})
}

// A recorder is a testing.TB that records the message of Fatalf and panics, instead of failing the
// test.
type recorder struct {
	testing.TB
	failed string
}

func (r *recorder) Helper()           {}
func (r *recorder) Output() io.Writer { return io.Discard }
func (r *recorder) Fatalf(format string, args ...any) {
	r.failed = fmt.Sprintf(format, args...)
	panic(r)
}

func fails(r *recorder, f func()) (why string) {
	defer func() {
		if p := recover(); p != nil && p != any(r) {
			panic(p)
		}
		why = r.failed
	}()
	r.failed = ""
	f()
	return ""
}

// AssertConverged compares the nodes' data. If they differ with no write in flight, it waits until
// background repair has fixed the difference, also in a newly created region.
func TestReplicasAreCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2)
		has := func(i int, region, key string) bool { // checks only local memory, because a normal miss would ask the peer
			st, err := c.Node(i).Store(region)
			if err != nil {
				t.Fatal(err)
			}
			_, ok := st.Get(st.Now(), key)
			return ok
		}
		// Simulate a write from a departed third node that reached only node 0.
		odd := func(region, key string) {
			_, err := c.Node(0).Do(t.Context(), cache.Command{Op: cache.Put, Origin: cache.FromSync, Region: region, Key: key,
				Value: cache.Value{Bytes: "x"}, Stamp: cache.Stamp{Time: uint64(time.Now().UnixMilli()) << 16, Node: 99}})
			if err != nil {
				t.Error(err)
			}
		}
		for _, region := range []string{"Sessions", "New"} {
			lateraltest.In(c, 1, region, lateral.Text)
			key := "once"
			for odd(region, key); has(1, region, key); odd(region, key) { // retry if a running comparison has already copied the key
				key += "+"
			}
			if !has(0, region, key) {
				t.Fatal("the nodes do not differ")
			}
			c.AssertConverged()
			if !has(0, region, key) || !has(1, region, key) {
				t.Errorf("region %s: AssertConverged returned while the nodes differ", region)
			}
		}
	})
}

// A cluster that cannot converge, or an invalid argument, fails the test with a message that gives the
// cause.
func TestFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		c := lateraltest.New(r, 2)
		for _, i := range []int{0, 1} {
			lateraltest.In(c, i, "R", lateral.Text)
		}
		_, err := c.Node(0).Do(t.Context(), cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Region: "R", Key: "odd", Value: cache.Value{Bytes: "x"}})
		if err != nil {
			t.Fatal(err)
		}
		c.Partition(0)
		time.Sleep(10 * time.Second)
		for want, f := range map[string]func(){
			"the mesh is not complete": c.AssertConverged,
			"node 2 of 2":              func() { c.Kill(2) },
			"0 nodes":                  func() { lateraltest.New(r, 0) },
		} {
			if why := fails(r, f); !strings.Contains(why, want) {
				t.Errorf("failure message = %q, want it to contain %q", why, want)
			}
		}
		c.Kill(1)
		if why := fails(r, func() { c.Node(1) }); !strings.Contains(why, "Restart(1)") {
			t.Errorf("failure message for a killed node = %q, want it to suggest Restart(1)", why)
		}
	})
}

type withoutFiles struct{ *testing.T }

func (w withoutFiles) TempDir() string { w.Fatal("TempDir was called"); return "" }

func TestClusterNeedsNoFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { lateraltest.New(withoutFiles{t}, 1) })
}
