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
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/testutil/lab"
)

var rounds = flag.Int("rounds", 0, "how often a trial of a power cut is repeated (default: a few times)")

// times is how often a trial is repeated.
func times(few int) int { return cmp.Or(*rounds, few) }

// TestChild is not a test: TestPowerCut runs it in its own process, which writes and prints
// what is acknowledged until it is killed.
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

// TestPowerCut kills a process that writes, with signal 9 at a random moment; every third one
// compacts its file after each round. Afterwards what was acknowledged is there, or what was
// written later; and what was removed is not.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	for trial := range times(6) {
		t.Run(fmt.Sprint(trial), func(t *testing.T) {
			t.Parallel()
			c := config(t)
			c.ByStamp = trial%2 == 0
			cmd := exec.Command(os.Args[0], "-test.run", "^TestChild$")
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
				t.Fatalf("it ended by itself after %d", acked)
			}
			d, _ := start(t, c)
			if st := d.Status(); !st.Works || st.Harmed > 0 {
				t.Fatalf("%+v", st)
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
		t.Errorf("%s: garbage %.40q", key, e.Value.Bytes)
	}
	if i < acked || removed(i) {
		t.Errorf("%s is of round %d, %d was acknowledged", key, i, acked)
	}
}

// TestHarm changes bytes of a closed file, or truncates it, at seeded places: nothing wrong is
// served, nothing that was removed comes back, and the disk continues to work.
func TestHarm(t *testing.T) {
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
		harm(t, filepath.Join(c.Dir, elementsFile), r)
		while := seed%3 == 2 // corrupted while it is open, after it was read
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
			harm(t, filepath.Join(c.Dir, elementsFile), r)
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
				t.Fatalf("seed %d: k%d is %.40q of %s", seed, i, e.Value.Bytes, e.Stamp)
			}
		}
		d.Note(putOf("after", "v", 6000))
		eventually(t, func() bool { // only a write may notice that a store is corrupt
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return d.Flush(ctx) == nil
		})
		st := d.Status()
		if while && served != 1800 && st.Harmed == 0 { // it was read before that: the loss is noticed when it is read again
			stop()
			d, stop = start(t, c)
			st = d.Status()
		}
		if st.Harmed > 0 {
			harmed++
		} else if served != 1800 {
			t.Errorf("seed %d: %d of 1800 are served, and no harm is counted: %+v", seed, served, st)
		}
		if !st.Works {
			t.Errorf("seed %d: %+v", seed, st)
		}
		stop()
	}
	if harmed == 0 {
		t.Error("no harm was ever noticed")
	}
	t.Logf("harm was noticed %d times", harmed)
}

// eventually waits for the effect of another goroutine.
func eventually(t testing.TB, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("not within 30 s")
		}
	}
}

func harm(t *testing.T, file string, r *rand.Rand) {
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
