// SPDX-License-Identifier: Apache-2.0

//go:build linux

package capacity

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// A shape makes numbered writes, with values or members of a size.
type shape struct {
	name   string
	sizes  [2]int // the first, and the one that replaces it
	write  func(i, size int) []string
	remove func(i int) []string // undoes a write; nil if the next one overwrites it
}

func key(i int) string           { return fmt.Sprintf("cache:%010d", i) }
func queue(i int) string         { return "queue:" + strconv.Itoa(i%8) }
func unlink(i int) []string      { return []string{"UNLINK", key(i)} }
func set(i, size int) []string   { return []string{"SET", key(i), strings.Repeat("x", size)} }
func setEx(i, size int) []string { return append(set(i, size), "EX", strconv.Itoa(86400+i)) }

func members(command string, n int, label func(m int) []string) func(i, size int) []string {
	return func(i, size int) []string {
		words := []string{command, key(i)}
		for m := range n {
			words = append(append(words, label(m)...), fmt.Sprintf("m%0*d", size-1, i+m))
		}
		return words
	}
}

var shapes = []shape{
	{"strings of 100 B", [2]int{100, 60}, set, nil},
	{"strings with a TTL each", [2]int{100, 250}, setEx, unlink},
	{"strings of 4 KB", [2]int{4000, 2500}, set, nil},
	{"hashes of 8 fields", [2]int{18, 40}, members("HSET", 8, func(m int) []string { return []string{fmt.Sprint("field", m)} }), unlink},
	{"sets of 20 names", [2]int{15, 24}, members("SADD", 20, func(int) []string { return nil }), unlink},
	{"sorted sets of 10", [2]int{16, 30}, members("ZADD", 10, func(m int) []string { return []string{fmt.Sprint(1700000000 + m)} }), unlink},
	{"lists, items of 200 B", [2]int{200, 500}, func(i, size int) []string {
		return append([]string{"RPUSH", queue(i)}, slices.Repeat([]string{strings.Repeat("j", size)}, 10)...)
	}, func(i int) []string { return []string{"LTRIM", queue(i), "10", "-1"} }},
	{"streams, 3 fields", [2]int{100, 250}, func(i, size int) []string {
		return []string{"XADD", queue(i), fmt.Sprint(size, "-*"), "type", "click", "user", strconv.Itoa(i), "body", strings.Repeat("b", size)}
	}, func(i int) []string { return []string{"XDEL", queue(i), fmt.Sprint("100-", i/8)} }},
}

// A level is the writes that a full system holds, and its peak so far.
type level struct {
	writes int
	mib    float64
}

func (l level) density() float64 { return float64(l.writes) / l.mib }

// scatter permutes the numbers below n, so that what is freed lies all over the heap.
func scatter(i, n int) int { return int(int64(i) * 2654435761 % int64(n)) }

// measure fills a system, replaces nine tenths of its data while it stays full, and fills it again. The tenth that stays
// keeps nearly every page in use.
func (sh shape) measure(s system) (levels [2]level) {
	s.Run("CONFIG SET maxmemory-policy noeviction")
	n := s.fill(0, func(i int) []string { return sh.write(i, sh.sizes[0]) })
	levels[0] = level{n, s.memory("VmHWM")}

	held, next := n, n+batch
	add := func() {
		added := s.fill(next, func(i int) []string { return sh.write(i, sh.sizes[1]) })
		held, next = held+added, next+added+batch
	}
	for from := 0; from+batch < n/10*9; from += batch {
		if sh.remove != nil {
			s.pipe(from, func(i int) []string { return sh.remove(scatter(i, n)) })
			held -= batch
		} else if refused := s.pipe(from, func(i int) []string { return sh.write(scatter(i, n), sh.sizes[1]) }); refused > 0 {
			s.pipe(from, func(i int) []string { return unlink(scatter(i, n)) })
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
	levels[1] = level{held, s.memory("VmHWM")}
	return levels
}

func TestCapacity(t *testing.T) {
	lab.Long(t)
	rows := "| writes in MiB | Lateral | Valkey | per byte | replaced: Lateral | Valkey | per byte |\n|---|---|---|---|---|---|---|\n"
	for _, sh := range shapes {
		t.Run(sh.name, func(t *testing.T) {
			theirs := sh.measure(startValkey(t))
			lateral, c := startLateral(t)
			rows += "| " + sh.name
			for i, own := range sh.measure(lateral) {
				ratio := own.density() / theirs[i].density()
				rows += fmt.Sprintf(" | %d in %.0f | %d in %.0f | %.2f", own.writes, own.mib, theirs[i].writes, theirs[i].mib, ratio)
				t.Logf("%+v beside %+v", own, theirs[i])
				if ratio < 0.8 || own.mib > float64(*mib) {
					t.Errorf("size %d: %.2f of Valkey's writes per byte, in %.0f MiB", sh.sizes[i], ratio, own.mib)
				}
			}
			rows += " |\n"
			lateral.checkRestart(c.Hosts[1])
		})
	}
	fmt.Print(rows)
}

// TestFullCache compares the CPU of a write that evicts with that of one into free memory.
func TestFullCache(t *testing.T) {
	lab.Long(t)
	measure := func(name string, s system) {
		written := 0
		write := func(n int) time.Duration {
			before := s.cpu()
			for end := written + n; written < end; written += batch {
				if refused := s.pipe(written, func(i int) []string { return setEx(i, 100) }); refused > 0 {
					t.Fatalf("%s refuses writes", name)
				}
			}
			return (s.cpu() - before) / time.Duration(n)
		}
		free := write(*mib * 2000)
		write(*mib * 5000)
		full := write(*mib * 3000)
		fmt.Printf("%s: %v of CPU a write, %v when full; %s keys in %.0f MiB\n", name, free, full, s.Do("DBSIZE")[1:], s.memory("VmHWM"))
	}
	measure("Valkey", startValkey(t))
	lateral, _ := startLateral(t)
	measure("Lateral", lateral)
}

func TestPeaks(t *testing.T) {
	lab.Long(t)
	t.Run("small keys", peaksOfSmallKeys)
	t.Run("one large key", peaksOfLargeKey)
}

func peaksOfLargeKey(t *testing.T) {
	s, c := startLateral(t)
	follower := c.After(c.AwaitPrimary())
	setField := func(i int, fill string) []string { return []string{"HSET", "k", key(i), strings.Repeat(fill, 200)} }
	n := s.fill(0, func(i int) []string { return setField(i, "x") })
	follower.Type("lateral backup " + follower.Path("dump.rdb"))
	follower.Type("lateral import --flush " + follower.Path("dump.rdb"))
	s.checkPeak("an import")

	for end := n - n/4; n > end; n -= batch {
		s.pipe(n-batch, func(i int) []string { return []string{"HDEL", "k", key(i)} })
	}
	s.Run("BGSAVE")
	for written := 0; field(s.Do("INFO", "persistence"), "rdb_bgsave_in_progress") > 0; written += batch {
		s.pipe(written, func(i int) []string { return setField(scatter(i, n), "y") })
	}
	s.checkPeak("a backup of a key that is rewritten")
	s.checkRestart(follower)
}

func (s system) checkRestart(h *process.Host) {
	h.Kill()
	h.Launch()
	h.AwaitStarted()
	s.pids = []int{h.Proc.PID}
	s.checkPeak(fmt.Sprintf("a restart in %v of CPU", s.cpu()))
}

func (s system) checkPeak(what string) {
	peak := s.memory("VmHWM")
	fmt.Printf("%s: a peak of %.0f MiB\n", what, peak)
	if peak > float64(*mib) {
		s.T.Errorf("%s passes the limit", what)
	}
}

func peaksOfSmallKeys(t *testing.T) {
	s, c := startLateral(t)
	n := s.fill(0, func(i int) []string { return set(i, 200) })
	for end := n - n/100; n > end; n -= batch { // a full host refuses overwrites, too
		s.pipe(n-batch, unlink)
	}
	written := 0
	during := func(what string, done func() bool) {
		for deadline := time.Now().Add(10 * time.Minute); !done(); {
			for range 20 {
				s.pipe(written, func(i int) []string { return set(scatter(i, n), 200) })
				written += batch
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s does not end", what)
			}
		}
		s.checkPeak(what)
	}
	during("writing", func() bool { return true })
	s.Run("BGSAVE")
	during("a backup", func() bool { return field(s.Do("INFO", "persistence"), "rdb_bgsave_in_progress") == 0 })
	if info := s.Do("INFO", "persistence"); !strings.Contains(info, "rdb_last_bgsave_status:ok") {
		t.Error(info)
	}
	primary := c.AwaitPrimary()
	snapshots := func() uint64 {
		st, err := primary.HTTP.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return uint64(st.Persistence.Snapshots)
	}
	before := snapshots()
	during("a snapshot", func() bool { return snapshots() > before })
	third := c.AddHost()
	third.Boot()
	s.pids = append(s.pids, third.Proc.PID)
	during("a fill", func() bool {
		_, status := third.Try("ready")
		return status == 0
	})

	began := time.Now()
	s.Run("FLUSHALL ASYNC")
	took := time.Since(began)
	lab.Eventually(t, lab.Patience, func() error {
		if left := s.memory("VmRSS"); left > float64(*mib)/2 {
			return fmt.Errorf("%.0f MiB are resident after a flush", left)
		}
		return nil
	})
	fmt.Printf("a flush of %d keys: %v; %.0f MiB after %v\n", n, took, s.memory("VmRSS"), time.Since(began))
}
