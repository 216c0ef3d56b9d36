// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A capacityJob measures what a memory limit holds. Resident is the peak (VmHWM) of the larger process, without the
// server's forks. Its parts:
//
//   - shapes writes each shape of data until the first refusal, and then replaces it by values of another size. It
//     fails if Lateral holds too few writes per resident byte, compared with the server (leastRatio).
//   - eviction compares the CPU times of a write that evicts and of a write into free memory, for several sizes
//     of values. Its client is on the host that is not the primary.
//   - peaks measures a full host during a backup, a snapshot, a fill, an import or a restart.
//
// Each part fails if a host passes its limit by more than a tenth.
type capacityJob struct {
	bench
	mib    int
	parts  []string
	shapes []string
	floods []string

	peaks  [][]string // rows of the last table
	misses []error    // figures that are out of their bounds
}

func (j *capacityJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Count(flags, &j.mib, "mib", 128, "maxmemory")
	harness.Choice(flags, &j.parts, "parts", []string{"shapes", "eviction", "peaks"}, "what is measured")
	var ids []string
	for _, sh := range shapes {
		ids = append(ids, sh.id)
	}
	harness.Choice(flags, &j.shapes, "shapes", ids, "the data")
	harness.Choice(flags, &j.floods, "floods", []string{"small", "pages", "mixed"}, "the values for eviction")
}

// Measure goes on after a failure, and returns all errors.
func (j *capacityJob) Measure(r *harness.Run) error {
	if slices.Equal(j.parts, []string{"peaks"}) {
		j.serverNames = nil // none is started, so none has to be installed
	}
	if len(j.serverNames) == 0 && slices.Contains(j.parts, "shapes") {
		return errNoServer
	}
	if err := j.openWithOneServer(r); err != nil {
		return err
	}
	var errs []error
	if slices.Contains(j.parts, "shapes") {
		server := j.servers[0].name
		harness.PrintHead("writes in MiB", "Lateral", server, "per byte", "replaced: Lateral", server, "per byte")
		for _, sh := range shapes {
			if slices.Contains(j.shapes, sh.id) {
				errs = append(errs, j.compareShape(sh))
			}
		}
	}
	if slices.Contains(j.parts, "eviction") {
		harness.PrintHead("CPU of a write", "into free memory", "when full", "ratio", "keys", "MiB")
		for _, p := range j.products() {
			for _, f := range floods {
				if slices.Contains(j.floods, f.id) {
					errs = append(errs, j.with(p, func(t *tank) error { return j.evict(t, f) }))
				}
			}
		}
	}
	if slices.Contains(j.parts, "peaks") {
		errs = append(errs, j.with(j.lateral, j.peaksOfSmallKeys), j.with(j.lateral, j.peaksOfLargeKey))
	}
	if len(j.peaks) > 0 {
		fmt.Print("\n", harness.Table(append([][]string{{"Lateral's peak", "MiB"}}, j.peaks...)))
	}
	return errors.Join(append(errs, j.misses...)...)
}

// A tank is a system with a memory limit, and a client of its primary.
type tank struct {
	*system
	c     *client
	bytes int
}

// with runs a measurement on a new system.
func (j *capacityJob) with(p product, measure func(*tank) error) error {
	settings := []string{"--maxmemory", fmt.Sprint(j.mib, "mb"), "--maxmemory-policy", "volatile-lru"}
	s, err := j.start(p, layout{hosts: 2, settings: settings})
	if err != nil {
		return err
	}
	defer s.stop()
	t := &tank{system: s, c: dial(s.hosts[0].addr), bytes: j.mib << 20}
	defer t.c.close()
	err = measure(t)
	if slices.ContainsFunc(s.processes(), (*harness.Process).HasEnded) { // its peak would read as 0
		t.c.fail("a process has ended")
	}
	return s.explain(cmp.Or(err, t.c.err))
}

func (t *tank) fill(from int, request func(i int) []string) int {
	return t.c.fill(from, t.bytes, request)
}

func peakMiB(processes harness.Group) float64 {
	return float64(processes.Most(harness.Peak)) / (1 << 20)
}

// A shape makes numbered writes, with values or members of a size.
type shape struct {
	id     string
	name   string
	sizes  [2]int // the first, and the one that replaces it
	write  func(i, size int) []string
	remove func(i int) []string // undoes a write; nil if the next one overwrites it
}

func paddedKey(i int) string         { return fmt.Sprintf("cache:%010d", i) }
func queueKey(i int) string          { return "queue:" + strconv.Itoa(i%8) }
func unlinkKey(i int) []string       { return []string{"UNLINK", paddedKey(i)} }
func setString(i, size int) []string { return []string{"SET", paddedKey(i), strings.Repeat("x", size)} }
func setExpiring(i, size int) []string {
	return append(setString(i, size), "EX", strconv.Itoa(86400+i))
}

func members(command string, n int, label func(m int) []string) func(i, size int) []string {
	return func(i, size int) []string {
		words := []string{command, paddedKey(i)}
		for m := range n {
			words = append(append(words, label(m)...), fmt.Sprintf("m%0*d", size-1, i+m))
		}
		return words
	}
}

// A token has a name of 20 bytes and a short value, so its cost is mostly overhead.
func tokenKey(i int) string         { return fmt.Sprintf("app:token:%010d", i) }
func setToken(i, size int) []string { return []string{"SET", tokenKey(i), strings.Repeat("x", size)} }

// leastRatio returns the share of the server's writes per resident byte that Lateral must reach.
func (sh shape) leastRatio() float64 {
	if sh.id == "tokens" {
		return 0.4
	}
	return 0.8
}

var shapes = []shape{
	{"tokens", "strings of 10 B", [2]int{10, 30}, setToken, func(i int) []string { return []string{"UNLINK", tokenKey(i)} }},
	{"strings", "strings of 100 B", [2]int{100, 60}, setString, nil},
	{"ttls", "strings with a TTL each", [2]int{100, 250}, setExpiring, unlinkKey},
	{"pages", "strings of 4 KB", [2]int{4000, 2500}, setString, nil},
	{"hashes", "hashes of 8 fields", [2]int{18, 40}, members("HSET", 8, func(m int) []string { return []string{fmt.Sprint("field", m)} }), unlinkKey},
	{"sets", "sets of 20 names", [2]int{15, 24}, members("SADD", 20, func(int) []string { return nil }), unlinkKey},
	{"zsets", "sorted sets of 10", [2]int{16, 30}, members("ZADD", 10, func(m int) []string { return []string{fmt.Sprint(1700000000 + m)} }), unlinkKey},
	{"lists", "lists, items of 200 B", [2]int{200, 500}, func(i, size int) []string {
		return append([]string{"RPUSH", queueKey(i)}, slices.Repeat([]string{strings.Repeat("j", size)}, 10)...)
	}, func(i int) []string { return []string{"LTRIM", queueKey(i), "10", "-1"} }},
	{"streams", "streams, 3 fields", [2]int{100, 250}, func(i, size int) []string {
		return []string{"XADD", queueKey(i), fmt.Sprint(size, "-*"), "type", "click", "user", strconv.Itoa(i), "body", strings.Repeat("b", size)}
	}, func(i int) []string { return []string{"XDEL", queueKey(i), fmt.Sprint("100-", i/8)} }},
}

// A level is the writes that a full system holds, and its peak so far.
type level struct {
	writes int
	mib    float64
}

func (l level) String() string { return fmt.Sprintf("%d in %.0f", l.writes, l.mib) }

func (l level) density() float64 { return float64(l.writes) / l.mib }

// scatter permutes the numbers below n, so that what is freed lies all over the heap.
func scatter(i, n int) int { return int(int64(i) * 2654435761 % int64(n)) }

// measure fills a system, replaces nine tenths of its data while it stays full, and fills it again. The tenth that stays
// keeps nearly every page in use.
func (sh shape) measure(t *tank) (levels [2]level) {
	t.c.do("CONFIG SET maxmemory-policy noeviction")
	n := t.fill(0, func(i int) []string { return sh.write(i, sh.sizes[0]) })
	if n < 20 { // the client has failed, or the limit holds next to nothing
		t.c.fail("only %d writes fit", n)
		return levels
	}
	levels[0] = level{n, peakMiB(t.processes())}

	held, next := n, n+batch
	add := func() {
		added := t.fill(next, func(i int) []string { return sh.write(i, sh.sizes[1]) })
		held, next = held+added, next+added+batch
	}
	for from := 0; from+batch < n/10*9; from += batch {
		if sh.remove != nil {
			t.c.pipe(from, func(i int) []string { return sh.remove(scatter(i, n)) })
			held -= batch
		} else if refused := t.c.pipe(from, func(i int) []string { return sh.write(scatter(i, n), sh.sizes[1]) }); refused > 0 {
			t.c.pipe(from, func(i int) []string { return unlinkKey(scatter(i, n)) })
			held -= batch
		}
		if from%(n/20) < batch {
			add()
		}
	}
	for range 5 { // both free memory in the background
		time.Sleep(time.Second)
		add()
	}
	levels[1] = level{held, peakMiB(t.processes())}
	return levels
}

func (j *capacityJob) compareShape(sh shape) error {
	var theirs [2]level
	err := j.with(j.servers[0], func(t *tank) error {
		// While a busy disk delays an fsync, the server buffers its log. That would raise its peak, in Lateral's favour.
		for _, h := range t.hosts {
			if _, err := h.do("CONFIG SET appendfsync no"); err != nil {
				return err
			}
		}
		theirs = sh.measure(t)
		return nil
	})
	if err != nil {
		return err
	}
	return j.with(j.lateral, func(t *tank) error {
		ours := sh.measure(t)
		if t.c.err != nil {
			return t.c.err
		}
		cells := []string{sh.name}
		for i, own := range ours {
			ratio := own.density() / theirs[i].density()
			cells = append(cells, own.String(), theirs[i].String(), harness.Fixed(ratio, 2))
			if ratio < sh.leastRatio() || own.mib > j.mostMiB() {
				j.misses = append(j.misses, fmt.Errorf("%s, size %d: %.2f of the server's writes per byte, in %.0f MiB", sh.name, sh.sizes[i], ratio, own.mib))
			}
		}
		harness.PrintRow(cells...)
		return j.checkRestart(t, sh.name)
	})
}

// mostMiB is the size of a process under ordinary load.
func (j *capacityJob) mostMiB() float64 { return 1.1 * float64(j.mib) }

// A flood is writes of strings with a TTL.
type flood struct {
	id, name string
	size     func(i int) int
}

var floods = []flood{
	{"small", "100 B", func(int) int { return 100 }},
	{"pages", "4 kB", func(int) int { return 4000 }},
	{"mixed", "100 B to 100 kB", func(i int) int { // 70 % up to 1 kB, and 25 % up to 10 kB
		size := 100 + scatter(i, 901)
		switch {
		case i%20 == 0:
			return 100 * size
		case i%20 <= 5:
			return 10 * size
		}
		return size
	}},
}

func (j *capacityJob) evict(t *tank, f flood) error {
	const perKey = 70 // about what a key takes beside its value
	c, written := dial(t.lastEntry()), 0
	defer c.close()
	write := func(bytes int) (each time.Duration) {
		before, first := t.cpu(), written
		for ; bytes > 0 && c.err == nil; written += batch {
			refused := c.pipe(written, func(i int) []string {
				bytes -= f.size(i) + perKey
				return setExpiring(i, f.size(i))
			})
			if refused > 0 {
				c.fail("a write is refused")
			}
		}
		return (t.cpu() - before) / time.Duration(max(written-first, 1))
	}
	free := write(t.bytes / 2)
	write(t.bytes / 3 * 2)
	full := write(t.bytes / 2)
	keys, peak := c.do("DBSIZE").Text, peakMiB(t.processes())
	if c.err != nil {
		return c.err
	}
	harness.PrintRow(t.name+", "+f.name, harness.Time(free), harness.Time(full), harness.Fixed(float64(full)/float64(free), 2), keys, harness.Fixed(peak, 0))
	if peak > j.mostMiB() && !t.server {
		j.misses = append(j.misses, fmt.Errorf("values of %s take the process to %.0f MiB", f.name, peak))
	}
	return nil
}
