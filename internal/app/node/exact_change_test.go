// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/storage/collection"
)

var (
	replicatedR = regionLines("Mode=replicate Acks=linked")
	exactR      = regionLines("Mode=exact")
	orderedR    = regionLines("Mode=ordered")
)

// startAll starts the given number of hosts with the same ccf text, waits until they are connected, and returns the
// node names.
func (c *services) startAll(hosts int, file string) (names []string) {
	for i := range hosts {
		names = append(names, fmt.Sprint(i+1, "/web"))
		c.run(names[i], file)
	}
	c.wait(hosts)
	time.Sleep(5 * time.Second)
	return names
}

// restart performs one step of a rolling restart, and waits only for readiness.
func (c *services) restart(name, file string) *lateral.Node {
	c.T.Helper()
	n := c.run(name, file)
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		c.T.Fatalf("WaitReady on %s: %v", name, err)
	}
	return n
}

func (c *services) doR(name string, command cache.Command) (cache.Reply, error) {
	command.Region = "R"
	return c.nodes[name].Do(c.T.Context(), command)
}

// refusesFor checks that the named node is ready, but rejects a write with ErrModeChange and reports the node other
// as the cause.
func (c *services) refusesFor(name, other string) {
	c.T.Helper()
	_, err := c.doR(name, cache.Command{Op: cache.PutIfAbsent, Key: "free", Value: cache.Value{Bytes: name}})
	if !errors.Is(err, cache.ErrModeChange) || !strings.Contains(err.Error(), other) {
		c.T.Errorf("%s: %v; want a refusal that names %s", name, err, other)
	}
	if n := c.nodes[name]; n.Ready() != nil || !strings.Contains(faultsOf(n, cache.FaultUnwritable), other) {
		c.T.Errorf("%s: ready %v, faults %v", name, n.Ready(), n.Mesh().Faults)
	}
}

// fillR writes strings, a hash, a set and a key with a TTL to region R, and removes one key. It returns a function
// that verifies this data on a node.
func (c *services) fillR(name string, plain int) (check func(name string)) {
	var hash fields.Hash
	hash.Set("user", "anna")
	set := collection.Replace(collection.Set)
	set.Set("a", "")
	set.Set("b", "")
	began, value := time.Now(), strings.Repeat("v", 1000)
	members := set.Commit(set.Base(), cache.StampAt(began.UnixMilli(), 1), 0).Value()
	commands := []cache.Command{{Key: "hash", Value: hash.Value()}, {Key: "set", Value: members.Encoded()},
		{Key: "lock", Value: cache.Value{Bytes: "held"}, Attr: &cache.Attributes{Lateral: true, MaxLife: time.Hour}},
		{Key: "removed", Value: cache.Value{Bytes: "v"}}}
	for i := range plain {
		commands = append(commands, cache.Command{Key: fmt.Sprint(i), Value: cache.Value{Bytes: value}})
	}
	for _, command := range commands {
		command.Op = cache.Put
		if _, err := c.doR(name, command); err != nil {
			c.T.Fatal(err)
		}
	}
	if _, err := c.doR(name, cache.Command{Op: cache.Remove, Key: "removed"}); err != nil {
		c.T.Fatal(err)
	}
	time.Sleep(10 * time.Second) // long enough to detect a TTL that was reset
	return func(name string) {
		c.T.Helper()
		get := func(key string) cache.Element {
			rep, err := c.doR(name, cache.Command{Op: cache.Get, Key: key})
			if err != nil || rep.Found == (key == "removed") {
				c.T.Fatalf("%s: key %s: found %v, %v", name, key, rep.Found, err)
			}
			return rep.Element
		}
		for i := range plain {
			if get(fmt.Sprint(i)).Value.Bytes != value {
				c.T.Fatalf("%s: key %d has another value", name, i)
			}
		}
		get("removed")
		if user, _ := fields.Lookup(get("hash").Value.Bytes, "user"); user != "anna" {
			c.T.Errorf("%s: the hash has user %q", name, user)
		}
		if set, err := collection.Of(get("set").Value, cache.Stamp{}); err != nil || set.Kind() != collection.Set || set.Len() != 2 {
			c.T.Errorf("%s: the set: %v, %v", name, set, err)
		}
		lock := get("lock")
		if ends, _ := lock.Ends(); time.UnixMilli(ends).Sub(began.Add(time.Hour)).Abs() > 2*time.Second {
			c.T.Errorf("%s: the lock ends after %v", name, time.UnixMilli(ends).Sub(began))
		}
	}
}

// Changing a region's mode host by host, as docs/jcs/changes.md describes, keeps its values and TTLs.
func TestModeIsChangedHostByHost(t *testing.T) {
	for name, files := range map[string][2]string{"to exact": {replicatedR, exactR}, "from exact": {exactR, replicatedR},
		"to ordered": {replicatedR, orderedR}, "from ordered": {orderedR, replicatedR}} {
		for _, hosts := range []int{2, 3} {
			t.Run(fmt.Sprint(name, "/", hosts), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newServices(t)
					names := c.startAll(hosts, files[0])
					check, last := c.fillR(names[0], 600), names[hosts-1]
					for _, name := range names[:hosts-1] {
						c.restart(name, files[1])
						// Only the nodes with Mode=replicate serve during the change.
						serving, refusing := last, name
						if files[0] != replicatedR {
							serving, refusing = name, last
						}
						c.refusesFor(refusing, "h"+serving)
						check(serving)
						c.put(serving, "R", "after "+name, "v")
					}
					c.restart(last, files[1])
					for _, name := range names {
						check(name)
						if c.get(name, "R", "after 1/web") != "v" {
							t.Errorf("%s lacks a write that was made during the change", name)
						}
					}
					time.Sleep(5 * time.Second)
					for name, n := range c.nodes {
						if st, want := n.Mesh(), 603+hosts-1; !st.Complete || n.Status().Regions[0].Elements != want {
							t.Errorf("%s: faults %v; %d elements, want %d", name, st.Faults, n.Status().Regions[0].Elements, want)
						}
					}
				})
			})
		}
	}
}

// No lock is granted twice while a region changes between replicate and the modes of a database.
func TestModeChangeGrantsNoLockTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		names := c.startAll(3, replicatedR)
		var mu sync.Mutex
		nodes, granted := map[string]*lateral.Node{}, map[string]string{}
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		began := time.Now()
		for i, name := range names {
			nodes[name] = c.nodes[name]
			clients.Go(func() {
				for ctx.Err() == nil {
					// With Mode=replicate, simultaneous callers on different hosts could all get the lock, so the
					// hosts take turns.
					const turn = 90 * time.Millisecond
					time.Sleep(turn - time.Since(began)%turn + time.Duration(i)*turn/3)
					mu.Lock()
					n, key := nodes[name], fmt.Sprint("lock", int(time.Since(began)/time.Second))
					mu.Unlock()
					short, done := context.WithTimeout(ctx, 20*time.Millisecond)
					rep, err := n.Do(short, cache.Command{Op: cache.PutIfAbsent, Region: "R", Key: key, Value: cache.Value{Bytes: name}})
					done()
					mu.Lock()
					if err == nil && !rep.Found {
						if granted[key] != "" {
							t.Errorf("%s was granted to %s and %s", key, granted[key], name)
						}
						granted[key] = name
					}
					mu.Unlock()
				}
			})
		}
		for _, file := range []string{exactR, replicatedR, orderedR, replicatedR, exactR} {
			for _, name := range names {
				n := c.run(name, file)
				mu.Lock()
				nodes[name] = n
				mu.Unlock()
				time.Sleep(5 * time.Second)
			}
		}
		cancel()
		clients.Wait()
		for key, holder := range granted {
			if got := c.get("1/web", "R", key); got != holder {
				t.Errorf("%s is held by %q, and was granted to %s", key, got, holder)
			}
		}
		if len(granted) < 40 {
			t.Errorf("only %d locks were granted", len(granted))
		}
	})
}

// A host that lacks Mode=exact could become the primary, so the mesh reports it.
func TestOrderedHostAmongExactOnesIsAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		check := c.fillR(c.startAll(3, exactR)[0], 10)
		c.restart("3/web", orderedR)
		time.Sleep(3 * time.Second)
		check("1/web")
		check("3/web")
		if got := faultsOf(c.nodes["1/web"], cache.FaultSettings); !strings.Contains(got, "only if every host has Mode=exact") {
			t.Errorf("faults = %q, want the differing mode", got)
		}
	})
}

func TestModeChangeIsTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		check := c.fillR(c.startAll(2, replicatedR)[0], 10)
		c.restart("1/web", exactR)
		c.restart("2/web", replicatedR) // node 1 holds the only copy during this restart
		check("2/web")
		c.restart("1/web", replicatedR)
		check("1/web")
	})
}

func TestModeChangeWaitsForPartitionedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		check := c.fillR(c.startAll(3, replicatedR)[0], 10)
		c.restart("1/web", exactR)
		c.restart("2/web", exactR)
		time.Sleep(5 * time.Second)
		c.Net.Partition(hostAddr(1), hostAddr(3))
		c.Net.Partition(hostAddr(2), hostAddr(3))
		time.Sleep(time.Minute)
		c.refusesFor("1/web", "h3/web")
		c.put("3/web", "R", "apart", "v")
		c.Net.HealAll()
		c.wait(3)
		c.restart("3/web", exactR)
		check("1/web")
		if c.get("1/web", "R", "apart") != "v" {
			t.Error("a write of the node that was cut off is lost")
		}
	})
}

// A region that becomes exact with too low a limit refuses new keys, and evicts none.
func TestContentsThatDoNotFitAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		names := c.startAll(2, replicatedR)
		check := c.fillR(names[0], 600)
		for _, name := range names {
			c.restart(name, regionLines("Mode=exact MaxObjects=500"))
		}
		time.Sleep(10 * time.Second)
		if _, err := c.doR("1/web", cache.Command{Op: cache.Put, Key: "new"}); !errors.Is(err, cache.ErrFull) {
			t.Errorf("Put = %v, want ErrFull", err)
		}
		check("1/web")
	})
}

// A region with Mode=invalidate only caches data from elsewhere. Changing the mode may therefore drop values, but
// must not leave a stale value.
func TestModeChangeWithInvalidate(t *testing.T) {
	invalidated := regionLines("Mode=invalidate")
	for name, files := range map[string][2]string{"to replicate": {invalidated, replicatedR}, "from replicate": {replicatedR, invalidated}, "to exact": {invalidated, exactR}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newServices(t)
				names := c.startAll(2, files[0])
				for i, name := range names {
					c.restart(name, files[1])
					if i == 0 && files[1] == exactR {
						c.refusesFor(name, "h2/web")
						continue
					}
					for k, writer := range names {
						c.put(names[1-k], "R", "k", "old")
						time.Sleep(time.Second)
						if _, err := c.doR(writer, cache.Command{Op: cache.Update, Key: "k", Value: cache.Value{Bytes: "new"}}); err != nil {
							t.Fatal(err)
						}
						time.Sleep(time.Second)
						if c.get(names[1-k], "R", "k") == "old" {
							t.Errorf("after the restart of %s, %s serves a stale value", name, names[1-k])
						}
					}
				}
			})
		})
	}
}
