// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// A walk applies random operations and faults to a cluster with disks. It models the last value
// written to each key, with "" for a removal.
type walk struct {
	*services
	rnd    *rand.Rand
	dir    string
	value  map[string]string    // by "region key"; for Told, all values put since the last removal
	lost   map[string]string    // values missing after a full stop, which a returning node may restore
	dies   map[string]time.Time // expiry times of keys with a TTL
	alone  bool                 // all nodes were stopped since the last check
	met    map[string]bool      // the nodes that have run since the last full stop
	apart  string               // the partitioned node
	calm   time.Duration
	step   int
	story  []string
	killed map[string]bool // killed nodes that have not restarted
}

var walkRegions = []string{"BothAll", "Both", "Told"}

const walkNodes, walkKeys = 3, 25

func (w *walk) tell(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf(format, args...))
}

func (w *walk) alive() (list []string) {
	for name := range w.nodes {
		list = append(list, name)
	}
	slices.Sort(list)
	return list
}

// settle waits until all changes are replicated and on disk.
func (w *walk) settle() {
	if len(w.killed) == 0 { // a killed node keeps the mesh incomplete
		w.within(10*time.Second, len(w.nodes))
	}
	time.Sleep(2*time.Second + w.calm)
	w.calm = 0
	for _, n := range w.alive() {
		w.written(n, walkRegions...)
	}
}

// write puts or removes a random key on one node, and updates the model.
func (w *walk) write() {
	w.step++
	region, i := walkRegions[w.rnd.IntN(len(walkRegions))], w.rnd.IntN(walkKeys)
	key := fmt.Sprintf("k%02d", i)
	alive := w.alive()
	n := alive[w.rnd.IntN(len(alive))]
	// The later of two concurrent writes may expire before it is replicated, and a writer may have
	// restored an old disk. So keys with short TTLs have one writer during a partition, and are written
	// only after all nodes have linked.
	if w.apart != "" && i < 5 {
		n = w.apart
	}
	delete(w.dies, region+" "+key)
	if w.rnd.IntN(3) == 0 {
		w.tell("%s removes %s of %s", n, key, region)
		w.remove(n, region, key)
		delete(w.lost, region+" "+key)
		w.value[region+" "+key] = ""
	} else {
		value := fmt.Sprint("v", w.step)
		w.tell("%s puts %s of %s: %s", n, key, region, value)
		if w.rnd.IntN(4) == 0 && region != "Told" && (w.apart == "" || i < 5) && len(w.met) == walkNodes {
			life := time.Duration(3+w.rnd.IntN(20)) * time.Second
			w.tell("for %v", life)
			w.dies[region+" "+key] = time.Now().Add(life)
			w.putFor(n, region, key, value, life)
		} else {
			w.put(n, region, key, value)
			delete(w.lost, region+" "+key)
		}
		if at := region + " " + key; region == "Told" { // values are not replicated, so each node may hold a different one
			w.value[at] += " " + value
		} else {
			w.value[at] = value
		}
	}
	time.Sleep(2 * time.Millisecond) // give the next write a later timestamp
}

func (w *walk) begin(i int) {
	w.tell("%d starts", i)
	delete(w.killed, fmt.Sprint(i))
	w.calm = 75 * time.Second // restored data is synced with each peer within a minute
	w.own(i, onDisk(w.dir, "LogBytes=64K")...)
}

// end lets the cluster settle, then stops or kills a random node. The last node is never killed.
func (w *walk) end() {
	alive := w.alive()
	n := alive[w.rnd.IntN(len(alive))]
	w.settle()
	if len(alive) > 1 && w.rnd.IntN(2) == 0 {
		w.tell("%s is killed", n)
		w.kill(n)
		w.killed[n] = true
		return
	}
	w.tell("%s stops", n)
	w.stop(n)
}

// check fails the test if any node returns a value that was removed, overwritten or should have expired, according to
// the model.
func (w *walk) check() {
	w.settle()
	for n := range w.nodes {
		w.met[n] = true
	}
	for at, want := range w.value {
		if end, ok := w.dies[at]; ok && time.Now().After(end) {
			want, w.value[at] = "", ""
			delete(w.dies, at)
		}
		region, key, _ := strings.Cut(at, " ")
		held := map[string]bool{}
		for _, n := range w.alive() {
			got := w.get(n, region, key)
			held[got] = true
			if got != "" && got != want && got != w.lost[at] && !(region == "Told" && slices.Contains(strings.Fields(want), got)) {
				w.T.Errorf("%s has %q as %s, which was %q last", n, got, at, want)
			}
		}
		if region == "BothAll" {
			w.account(at, want, held)
		}
	}
	w.alone = false
	if w.T.Failed() {
		w.T.Fatal("\n" + strings.Join(w.story, "\n"))
	}
}

// account checks that all nodes hold the expected value of a replicated key. A value may be missing only after all
// nodes were stopped.
func (w *walk) account(at, want string, held map[string]bool) {
	switch {
	case len(held) > 1:
		w.T.Errorf("not all have the same %s: %v", at, held)
	case held[want]:
	case w.lost[at] != "" && held[w.lost[at]]: // a returning node restored the value
		w.value[at] = w.lost[at]
	case !w.alone:
		w.T.Errorf("%s is lost, which was %q", at, want)
	default:
		w.tell("%s is lost", at)
		w.value[at], w.lost[at] = "", want
	}
}

// Under random writes, restarts, crashes and partitions, disks never resurrect a removed or
// overwritten value, and no replicated value is lost while any node is running.
func TestDiskWalk(t *testing.T) {
	for seed := range lab.Count[uint64](1, 10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(c *services) {
				w := &walk{services: c, rnd: rand.New(rand.NewPCG(seed, 5)), dir: t.TempDir(), value: map[string]string{}, lost: map[string]string{}, dies: map[string]time.Time{}, killed: map[string]bool{}, met: map[string]bool{}}
				for i := range walkNodes {
					w.begin(i + 1)
				}
				for range 12 {
					w.check()
					for range w.rnd.IntN(30) {
						w.write()
					}
					w.turn()
				}
				w.check()
			})
		})
	}
}

// part partitions a random node for a while and keeps writing on both sides.
func (w *walk) part() {
	alive := w.alive()
	n := alive[w.rnd.IntN(len(alive))]
	w.tell("%s is cut off", n)
	w.apart = n
	defer func() { w.apart = "" }()
	var host int
	fmt.Sscan(n, &host)
	for i := 1; i <= walkNodes; i++ {
		if i != host {
			w.Net.Partition(hostAddr(host), hostAddr(i))
		}
	}
	for range w.rnd.IntN(60) {
		w.write()
	}
	if w.rnd.IntN(2) == 0 {
		n := alive[w.rnd.IntN(len(alive))]
		w.tell("%s writes much", n)
		w.much(n, "Both")
		for range w.rnd.IntN(20) {
			w.write()
		}
	}
	d := time.Duration(w.rnd.IntN(400)) * time.Second
	w.tell("%v pass", d)
	time.Sleep(d)
	w.Net.HealAll()
	w.tell("and back")
	time.Sleep(20 * time.Second) // time to rediscover the node and sync
}

// turn applies one random event: a start, a pause, a partition, a stop or a crash.
func (w *walk) turn() {
	var down []int
	for i := 1; i <= walkNodes; i++ {
		if w.nodes[fmt.Sprint(i)] == nil {
			down = append(down, i)
		}
	}
	switch {
	case len(down) > 0 && (len(w.nodes) == 0 || w.rnd.IntN(2) == 0):
		w.begin(down[w.rnd.IntN(len(down))])
	case w.rnd.IntN(4) == 0:
		d := time.Duration(w.rnd.IntN(300)) * time.Second
		w.tell("%v pass", d)
		time.Sleep(d)
	case len(w.nodes) > 1 && w.rnd.IntN(3) == 0:
		w.part()
	case len(w.nodes) > 1:
		w.end()
	case len(w.met) == walkNodes: // otherwise a disk from an earlier full stop could resurrect removed keys
		w.settle()
		w.tell("all stop")
		w.stop(w.alive()[0])
		w.alone = true
		clear(w.met)
		i := 1 + w.rnd.IntN(walkNodes)
		w.begin(i)
	}
}
