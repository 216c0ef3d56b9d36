// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// If the clock was set back between runs, new writes and removals still win over the stored records,
// and the remaining TTLs of those records do not grow.
func TestClockSetBackBetweenRuns(t *testing.T) {
	t.Parallel()
	for _, behind := range []time.Duration{2 * time.Minute, 24 * time.Hour, 365 * 24 * time.Hour} {
		for _, byStamp := range []bool{false, true} {
			t.Run(fmt.Sprint(behind, byStamp), func(t *testing.T) {
				c := config(t)
				c.ByStamp, c.unsynced, c.Retention = byStamp, true, 500*24*time.Hour
				end := 500 * 24 * time.Hour // the clock's offset from t0
				c.Now = func() time.Time { return time.UnixMilli(t0).Add(end) }
				ms := func(before time.Duration) int { return int((end - before).Milliseconds()) }
				d := Open(c)
				d.Note(putOf("p:before", "v", ms(50*time.Second)))
				d.Note(removeOf(cache.Remove, "p:", ms(40*time.Second)))
				d.Note(putOf("p:after", "v", ms(30*time.Second)))
				d.Note(putOf("old", "v", ms(2*behind)))
				for i := range 2 * listChunk { // more than one transaction
					d.Note(putOf(fmt.Sprint("k", i), "old", ms(0)))
				}
				short := cache.Attributes{Spool: true, Lateral: true, MaxLife: time.Minute, MaxIdle: -1}
				ch := putOf("short", "v", ms(50*time.Second))
				ch.Element.Attr = &short
				d.Note(ch)
				set := cache.DefaultAttributes // a TTL that was set later
				set.Eternal, set.MaxLife, set.LifeFrom = false, time.Minute, at(ms(50*time.Second)).Time
				ch = putOf("set", "v", ms(2*behind))
				d.Note(ch)
				d.write()
				ch.Element.Attr = &set
				d.Note(ch)
				d.write()
				d.Close()

				end -= behind
				d = Open(c)
				l := d.Restore(-1, func(e cache.Element) {
					if d.isAheadOfClock(e.Stamp.UnixMilli()) || d.isAheadOfClock(e.Accessed) {
						t.Errorf("%q is ahead of the clock: %v", e.Key, e.Stamp)
					}
				})
				if l.Latest == 0 || l.Until != 0 || byStamp && l.Forgot == 0 {
					t.Errorf("Restore = %+v, want Latest set, Until 0, and Forgot set with ByStamp", l)
				}
				expectValue(t, d, "p:before", "")
				expectValue(t, d, "p:after", "v")
				expectValue(t, d, "old", "v")
				expectValue(t, d, "short", "v")
				expectValue(t, d, "set", "v")
				d.Note(removeOf(cache.Remove, "k1", ms(-time.Second)))
				d.Note(putOf("k2", "new", ms(-time.Second)))
				d.Note(putOf("k3", "late", ms(time.Hour)))
				d.write()
				end += 11 * time.Second
				expectValue(t, d, "short", "")
				expectValue(t, d, "set", "")
				d.Close()
				d = Open(c)
				defer d.Close()
				expectValue(t, d, "k1", "")
				expectValue(t, d, "k2", "new")
				expectValue(t, d, "k3", "old")
				expectValue(t, d, fmt.Sprint("k", 2*listChunk-1), "old")
				if st := d.Status(); st.Harmed != 0 || !st.Works || st.Elements < 2*listChunk {
					t.Errorf("status = %+v, want a working, undamaged disk that kept its elements", st)
				}
			})
		}
	}
}

// If the open file is deleted or replaced, the disk reports the loss and starts a new file. The
// contents of a replacement are not served.
func TestFileDeleted(t *testing.T) {
	t.Parallel()
	for _, replaced := range []bool{false, true} {
		c := config(t)
		d, stop := start(t, c)
		d.Note(putOf("k", "v", 1))
		flush(t, d)
		if replaced {
			o := config(t)
			other := Open(o)
			other.Note(putOf("other", "v", 1))
			other.Close()
			if err := os.Rename(other.file(""), d.file("")); err != nil {
				t.Fatal(err)
			}
		} else if err := os.RemoveAll(c.Dir); err != nil {
			t.Fatal(err)
		}
		before, _ := d.RestartsAndLosses()
		d.Repair(context.Background())
		if st := d.Status(); !st.Works || st.Cause != "deleted" || st.Failures != 1 || (st.Unproven == 1) != replaced {
			t.Errorf("replaced %t: status = %+v, want a working disk, one failure with cause deleted, and Unproven only if replaced", replaced, st)
		}
		if after, _ := d.RestartsAndLosses(); after != before+1 {
			t.Errorf("restart count went from %d to %d, want one more", before, after)
		}
		expectValue(t, d, "k", "")
		expectValue(t, d, "other", "")
		d.Note(putOf("k", "v", 1))
		flush(t, d)
		stop()
		d, _ = start(t, c)
		expectValue(t, d, "k", "v")
	}
}

// Files that were restored from a backup are detected, and are used only with TrustAll, because peers
// may have removed keys since the backup. A change of permissions is not mistaken for a restore.
func TestOldBackup(t *testing.T) {
	t.Parallel()
	copied := func(preserve bool, names ...string) func(t *testing.T, from, to string) {
		return func(t *testing.T, from, to string) {
			for _, name := range names {
				b, err := os.ReadFile(filepath.Join(from, name))
				if err == nil {
					err = os.Remove(filepath.Join(to, name))
				}
				if err == nil {
					err = os.WriteFile(filepath.Join(to, name), b, 0o600)
				}
				if i, serr := os.Stat(filepath.Join(from, name)); err == nil && serr == nil && preserve {
					err = os.Chtimes(filepath.Join(to, name), i.ModTime(), i.ModTime())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	for name, test := range map[string]struct {
		restore func(t *testing.T, from, to string)
		keeps   string // the expected value with TrustAlone
	}{
		"nothing":          {func(*testing.T, string, string) {}, "new"},
		"rights":           {func(t *testing.T, _, to string) { os.Chmod(filepath.Join(to, stateFile), 0o640) }, "new"},
		"both":             {copied(false, elementsFile, stateFile), ""},
		"elements alone":   {copied(true, elementsFile), ""},
		"with their times": {copied(true, elementsFile, stateFile), ""},
	} {
		for _, trust := range []Trust{TrustAlone, TrustAll} {
			t.Run(fmt.Sprint(name, trust), func(t *testing.T) {
				t.Parallel()
				c := config(t)
				if name == "with their times" && !hasCreationTimes(t) {
					t.Skip("the file system does not know when files were made")
				}
				c.Trust, c.unsynced, c.ByStamp = trust, true, true
				backup := t.TempDir()
				for i, value := range []string{"old", "middle", "new"} {
					d := Open(c)
					d.Note(putOf("k", value, i+1))
					d.Close()
					if i == 0 {
						if err := os.CopyFS(backup, os.DirFS(c.Dir)); err != nil {
							t.Fatal(err)
						}
						state := filepath.Join(backup, stateFile)
						past := readState(c.Dir, c.Region).Written
						if err := os.Chtimes(state, time.UnixMilli(past), time.UnixMilli(past)); err != nil {
							t.Fatal(err)
						}
					}
				}
				if name == "both" || name == "with their times" {
					age(t, backup)
				}
				test.restore(t, backup, c.Dir)
				d := Open(c)
				defer d.Close()
				want := test.keeps
				if want == "" && trust == TrustAll {
					want = "old"
				}
				expectValue(t, d, "k", want)
				if l := d.Restore(-1, func(cache.Element) {}); test.keeps == "" && l.Until != 0 {
					t.Errorf("Restore from a backup = %+v, want Until 0", l)
				}
			})
		}
	}
}

// age backdates the state file in dir by an hour, both in its contents and in its modification time.
func age(t *testing.T, dir string) {
	s := readState(dir, "r")
	path := filepath.Join(dir, stateFile)
	s.Written -= time.Hour.Milliseconds()
	b, err := json.Marshal(s)
	if err == nil {
		err = os.WriteFile(path, b, 0o600)
	}
	if err == nil {
		err = os.Chtimes(path, time.UnixMilli(s.Written), time.UnixMilli(s.Written))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func hasCreationTimes(t *testing.T) bool {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	return !creationTime(f).IsZero()
}
