// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
)

// loaded lists the regions for which every host runs a writer.
var loaded = []string{"Plain", "Top", "Ses"}

// loadKeys is the number of distinct keys per region. Top gets more keys than it can hold.
var loadKeys = map[string]int{"Plain": 3000, "Top": 3 * topBound, "Ses": 300}

const (
	topBound = 2000
	pace     = 12 * time.Millisecond // interval per writer, for several hundred writes a second in total
)

// padding enlarges each value, so that a few seconds of writes overflow a 64 KiB replication log.
var padding = strings.Repeat(".", 500)

// A write is a put or a removal, with its result.
type write struct {
	key, value string // value excludes the padding, and is empty for a removal
	stamp      cache.Stamp
	err        error // a failed write may still have taken effect
	life       *life
}

// A life is one process on one host, from its start to its end.
type life struct {
	host  string
	ended bool // guarded by load.mu
}

// A load runs concurrent puts, removals and reads on all hosts, and records the writes for later checks.
type load struct {
	clients []*web.Client // by host
	pacer   sync.RWMutex  // held for reading while an operation is under way; pause holds it

	mu     sync.Mutex // guards what follows
	lives  []*life    // the running process of each host
	writes map[string][]write
	kills  int // since the last check
	total  int
	failed int
	broken []string
	latest []cache.Stamp // the newest timestamp of each key in the region being checked
}

func newLoad(clients []*web.Client, hosts []string) *load {
	l := &load{clients: clients, writes: map[string][]write{}}
	for _, h := range hosts {
		l.lives = append(l.lives, &life{host: h})
	}
	return l
}

// run writes until ctx ends.
func (l *load) run(ctx context.Context, seed uint64) {
	var all sync.WaitGroup
	for host := range l.clients {
		for i, region := range loaded {
			rnd := rand.New(rand.NewPCG(seed, uint64(host*len(loaded)+i)))
			all.Go(func() { l.writer(ctx, host, region, rnd) })
		}
	}
	all.Wait()
}

func (l *load) writer(ctx context.Context, host int, region string, rnd *rand.Rand) {
	t := time.NewTicker(pace)
	defer t.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		l.pacer.RLock()
		l.one(ctx, host, region, n, rnd)
		l.pacer.RUnlock()
	}
}

// pause waits for running operations, and blocks new ones until resume.
func (l *load) pause()  { l.pacer.Lock() }
func (l *load) resume() { l.pacer.Unlock() }

// removable reports whether the load ever removes key k. For the other keys, an unacknowledged removal
// cannot hide a lost write.
func removable(k int) bool { return k%4 == 0 }

// one performs a random put or removal, and sometimes checks it by reading the key back.
func (l *load) one(ctx context.Context, host int, region string, n int, rnd *rand.Rand) {
	k := rnd.IntN(loadKeys[region])
	me := l.life(host)
	w := write{key: fmt.Sprint("k", k), value: fmt.Sprintf("%s %s %d %x", region, me.host, n, rnd.Uint64()), life: me}
	c := cache.Command{Op: cache.Put, Region: region, Key: w.key, Value: cache.Value{Bytes: w.value + padding}}
	if removable(k) && rnd.IntN(5) < 2 {
		w.value, c.Op, c.Value = "", cache.Remove, cache.Value{}
	}
	rep, err := l.clients[host].Do(ctx, c)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT) {
		return // the service is down, so nothing was written
	}
	w.stamp, w.err = rep.Stamp, err
	l.note(region, w)
	if err != nil || region == "Top" || w.value != "" && removable(k) || rnd.IntN(4) > 0 {
		return
	}
	got, err := l.clients[host].Do(ctx, cache.Command{Op: cache.Get, Region: region, Key: w.key})
	switch old := got.Found && got.Stamp.Before(w.stamp); {
	case err != nil || l.life(host) != me:
	case old && w.value != "":
		l.breaks("%s reads %s of %s at %s, and had put it at %s", me.host, w.key, region, got.Stamp, w.stamp)
	case old:
		l.breaks("%s reads %s of %s at %s, and had removed it at %s", me.host, w.key, region, got.Stamp, w.stamp)
	case !got.Found && w.value != "":
		l.breaks("%s reads nothing as %s of %s, and had put it at %s", me.host, w.key, region, w.stamp)
	}
}

func (l *load) life(host int) *life {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lives[host]
}

// killed records that a host's process was killed. Later writes belong to a new process.
func (l *load) killed(host int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lives[host].ended = true
	l.lives[host] = &life{host: l.lives[host].host}
	l.kills++
}

func (l *load) note(region string, w write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes[region+" "+w.key] = append(l.writes[region+" "+w.key], w)
	l.total++
	if w.err != nil {
		l.failed++
	}
}

// maxBroken limits the reported violations, because one usually causes many more.
const maxBroken = 20

func (l *load) breaks(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.breaksLocked(format, args...)
}

func (l *load) breaksLocked(format string, args ...any) {
	if len(l.broken) < maxBroken {
		l.broken = append(l.broken, fmt.Sprintf(format, args...))
	}
}
