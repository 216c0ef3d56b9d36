// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bufio"
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

var rounds = flag.Int("rounds", 0, "how often a trial of a power cut is repeated (default: a few times)")

// times returns the number of trials: the value of -rounds, or few by default.
func times(few int) int { return cmp.Or(*rounds, few) }

// TestChild runs as the subprocess of TestPowerCut. It writes rounds of changes until it is killed,
// and prints each round's number once Flush has acknowledged it.
func TestChild(t *testing.T) {
	dir := os.Getenv(lab.Child)
	if dir == "" {
		t.Skip("is run by TestPowerCut")
	}
	c := config(t)
	c.Dir, c.ByStamp = dir, slices.Contains(flag.Args(), "bystamp")
	if slices.Contains(flag.Args(), "pack") {
		c.CompactAtRemovals = 1
	}
	d := Open(c)
	go d.Run(context.Background())
	for i := 0; ; i++ {
		// Each round rewrites all keys and removes one in four of them.
		for k := range 40 {
			if k%4 == i%4 {
				d.Note(removeOf(cache.Remove, fmt.Sprint("k", k), i))
			} else {
				d.Note(putOf(fmt.Sprint("k", k), strings.Repeat(fmt.Sprint(i, ";"), 20+k*10), i))
			}
		}
		if i%7 == 3 {
			d.Note(removeOf(cache.Remove, "p:", i))
		} else {
			d.Note(putOf("p:x", fmt.Sprint(i, ";"), i))
		}
		if err := d.Flush(context.Background()); err != nil {
			t.Fatal(err)
		}
		fmt.Println("acknowledged", i)
	}
}

// Acknowledged writes and removals survive a SIGKILL at a random moment. In every third trial, the
// process also compacts its file after each round.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	for trial := range times(6) {
		t.Run(fmt.Sprint(trial), func(t *testing.T) {
			t.Parallel()
			c := config(t)
			c.ByStamp = trial%2 == 0
			cmd := lab.SelfCommand(t.Context(), "-test.run", "^TestChild$")
			cmd.Env = append(os.Environ(), lab.Child+"="+c.Dir)
			if c.ByStamp {
				cmd.Args = append(cmd.Args, "bystamp")
			}
			if trial%3 == 0 {
				cmd.Args = append(cmd.Args, "pack")
			}
			out, err := cmd.StdoutPipe()
			if err == nil {
				err = cmd.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			draw := rand.New(rand.NewPCG(uint64(trial), 0))
			after, acked := draw.IntN(60), -1
			for in := bufio.NewScanner(out); in.Scan(); {
				if n, ok := strings.CutPrefix(in.Text(), "acknowledged "); ok {
					if acked, _ = strconv.Atoi(n); acked == after {
						time.AfterFunc(time.Duration(draw.IntN(20_000))*time.Microsecond, func() { cmd.Process.Kill() })
					}
				}
			}
			cmd.Wait()
			if acked < after {
				t.Fatalf("the child exited by itself after round %d", acked)
			}
			d, _ := start(t, c)
			if st := d.Status(); !st.Works || st.Harmed > 0 {
				t.Fatalf("status after the kill = %+v, want a working, undamaged disk", st)
			}
			for k := range 40 {
				checkKey(t, d, fmt.Sprint("k", k), acked, func(i int) bool { return k%4 == i%4 }, 20+k*10)
			}
			checkKey(t, d, "p:x", acked, func(i int) bool { return i%7 == 3 }, 1)
		})
	}
}

// checkKey checks that a key has the state of the last acknowledged round or a later one.
func checkKey(t *testing.T, d *Disk, key string, acked int, removed func(int) bool, times int) {
	t.Helper()
	e, ok, err := d.Fetch(t.Context(), "r", key)
	if err != nil {
		t.Fatal(err)
	}
	if !ok {
		if !removed(acked) && !removed(acked+1) && !removed(acked+2) {
			t.Errorf("%s of round %d is lost", key, acked)
		}
		return
	}
	text, _, _ := strings.Cut(e.Value.Bytes, ";")
	i, err := strconv.Atoi(text)
	if err != nil || e.Value.Bytes != strings.Repeat(fmt.Sprint(i, ";"), times) || e.Stamp != at(i) {
		t.Errorf("%s = %.40q, want the complete value and stamp of one round", key, e.Value.Bytes)
	}
	if i < acked || removed(i) {
		t.Errorf("%s has the value of round %d, want a put from acknowledged round %d or later", key, i, acked)
	}
}

// After its file is corrupted or truncated at a random place, the disk serves no wrong or removed
// values, reports any loss, and keeps working.
func TestCorruptFile(t *testing.T) {
	lab.Heavy(t)
	t.Parallel()
	base := config(t)
	base.ByStamp = true
	d, stop := start(t, base)
	for i := range 2000 {
		d.Note(putOf(fmt.Sprint("k", i), strings.Repeat(fmt.Sprint("v", i, ";"), 20), i))
	}
	flush(t, d)
	for i := range 200 {
		d.Note(removeOf(cache.Remove, fmt.Sprint("k", i*10), 5000))
	}
	d.Note(removeOf(cache.RemoveGroup, "g", 5001))
	stop()
	harmed := 0
	for seed := range uint64(times(80)) {
		c := config(t)
		c.ByStamp = true
		if err := os.CopyFS(c.Dir, os.DirFS(base.Dir)); err != nil {
			t.Fatal(err)
		}
		r := rand.New(rand.NewPCG(seed, 1))
		corrupt(t, filepath.Join(c.Dir, elementsFile), r)
		while := seed%3 == 2 // corrupt the file while it is open instead
		if while {
			if err := os.RemoveAll(c.Dir); err != nil {
				t.Fatal(err)
			}
			if err := os.CopyFS(c.Dir, os.DirFS(base.Dir)); err != nil {
				t.Fatal(err)
			}
		}
		d, stop := start(t, c)
		if while {
			corrupt(t, filepath.Join(c.Dir, elementsFile), r)
		}
		served := 0
		for i := range 2000 {
			e, ok, err := d.Fetch(t.Context(), "r", fmt.Sprint("k", i))
			if err != nil {
				t.Errorf("seed %d: %v", seed, err)
			}
			if !ok {
				continue
			}
			if served++; i%10 == 0 || e.Value.Bytes != strings.Repeat(fmt.Sprint("v", i, ";"), 20) || e.Stamp != at(i) {
				t.Fatalf("seed %d: k%d = %.40q with stamp %s, which is corrupt or was removed", seed, i, e.Value.Bytes, e.Stamp)
			}
		}
		d.Note(putOf("after", "v", 6000))
		eventually(t, func() bool { // some corruption is detected only by a write
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return d.Flush(ctx) == nil
		})
		st := d.Status()
		if while && served != 1800 && st.Harmed == 0 { // Open checked the file before the corruption, so reopen it
			stop()
			d, stop = start(t, c)
			st = d.Status()
		}
		if st.Harmed > 0 {
			harmed++
		} else if served != 1800 {
			t.Errorf("seed %d: %d of 1800 keys are served, but no damage is reported: %+v", seed, served, st)
		}
		if !st.Works {
			t.Errorf("seed %d: status = %+v, want a working disk", seed, st)
		}
		stop()
	}
	if harmed == 0 {
		t.Error("no trial detected any corruption")
	}
	t.Logf("corruption was detected %d times", harmed)
}

// eventually polls ok until it returns true, and fails the test after 30 seconds.
func eventually(t testing.TB, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("condition not met within 30 s")
		}
	}
}

func corrupt(t *testing.T, file string, r *rand.Rand) {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	i, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	if r.IntN(4) == 0 {
		err = f.Truncate(i.Size() * int64(r.IntN(4)) / 4)
	} else {
		b := make([]byte, 1+r.IntN(64))
		for j := range b {
			b[j] = byte(r.Uint32())
		}
		_, err = f.WriteAt(b, r.Int64N(i.Size()))
	}
	if err != nil {
		t.Fatal(err)
	}
}
