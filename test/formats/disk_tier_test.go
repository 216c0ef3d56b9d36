// SPDX-License-Identifier: Apache-2.0

package formats

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/tierimport"
	"lateral/internal/testutil/cluster"
	"lateral/internal/transfer/rdb"
)

// diskScenarios are the scenarios in which databases have a disk tier.
var diskScenarios = []string{"disk-only", "disk-local-stopped", "disk-local-crashed", "disk-listed", "disk-cluster-stopped", "disk-cluster-crashed"}

// onDiskTiers runs test on a scenario with disk tiers, after the edits that the upgrade asks for: no
// database lists the tier, and none has a limit. A database that was local is ordered.
func onDiskTiers(t *testing.T, name string, test func(*scenario)) {
	t.Parallel()
	onFiles(t, "e2c1e59c", "e2c1e59c.zip", name, func(s *scenario) {
		s.edit(`(?m)^(.*MaxObjects=.*|Mode=local)$`, "")
		s.edit("DC,LTCP", "LTCP")
		s.ConfigureNode = func(_ int, c *lateral.Config) { c.CCF.PersistDatabases() } // as lateral run does
		test(s)
	})
}

// edit replaces the matches of a pattern in the cache.ccf of every host.
func (s *scenario) edit(pattern, replacement string) {
	before := s.File
	s.File = func(host int) string { return regexp.MustCompile(pattern).ReplaceAllString(before(host), replacement) }
}

// spooledKeys returns the keys that database 0 or 1 has in addition to the common keys.
func spooledKeys(db int) []key {
	keys := slices.Clone(groupKeys)
	for i := 1; i <= 30; i++ {
		keys = append(keys, text(fmt.Sprint("filler", i), fmt.Sprint(i)))
	}
	if db == 0 {
		return keys
	}
	list := map[string]string{"LRANGE @ 0 -1": "[a b]"}
	return append(keys, key{"", "original", list}, key{"", "copy", list}, text("renamed", "v"))
}

func (s *scenario) expectSpooledKeys(host int) {
	s.T.Helper()
	s.expectKeys(host, 0, spooledKeys(0)...)
	s.expectKeys(host, 1, spooledKeys(1)...)
	s.database(host, 2).Expect("#0", "DBSIZE")
}

// refusal starts host 1, and returns the error that must make the start fail.
func (s *scenario) refusal(maxMemory int64) error {
	s.T.Helper()
	settings, _, err := s.Settings(1)
	s.check(err)
	_, err = s.Open(cluster.Machine{Addr: cluster.Addr(1), Disk: s.Disks[1]}, lateral.Config{Host: "h1", CCF: settings, StateDir: "/state", MaxMemory: maxMemory})
	if err == nil {
		s.T.Fatal("h1 has started")
	}
	return err
}

// Every host has all keys after the upgrade, and a key that is deleted then does not return from the tier.
func TestDiskTiersBecomeKeys(t *testing.T) {
	for _, name := range diskScenarios {
		t.Run(name, func(t *testing.T) {
			onDiskTiers(t, name, func(s *scenario) {
				s.openTwice(func() {
					for _, host := range s.hosts[:min(len(s.hosts), 2)] {
						s.expectSpooledKeys(host)
					}
				})
				s.Boot(s.hosts...)
				s.Client(1).Expect("#1", "DEL", "string")
				s.PowerFail(s.hosts...)
				s.Boot(s.hosts...)
				s.Client(1).Expect("[nil 42]", "MGET", "string", "counter")
			})
		})
	}
}

// Each host's own files are complete, although the tiers differ, and h1's lacks its write queue after the crash.
func TestDiskTierOfOneHost(t *testing.T) {
	for _, name := range []string{"disk-cluster-stopped", "disk-cluster-crashed"} {
		for _, host := range []int{1, 2} {
			t.Run(fmt.Sprint(name, host), func(t *testing.T) {
				onDiskTiers(t, name, func(s *scenario) {
					s.Start(host)
					s.Kill(host) // the keys must be on disk as soon as the tier is retired
					s.takeOver(host)
					s.expectSpooledKeys(host)
				})
			})
		}
	}
}

func (s *scenario) takeOver(host int) {
	s.T.Helper()
	s.Start(host)
	time.Sleep(5 * time.Second)
	if s.Nodes[host].Ready() != nil {
		_, err := s.Nodes[host].Takeover(context.Background(), true)
		s.check(err)
	}
	s.AwaitReady(host)
}

// A replica whose tier has lost its keys does not resume from its position in the log, but gets a full
// sync, also if it is killed before it has met its primary.
func TestLostDiskTierOfReplica(t *testing.T) {
	onDiskTiers(t, "disk-cluster-stopped", func(s *scenario) {
		s.Boot(1, 3)
		s.check(os.Remove(s.path(2, "disk/lateral/RespDB0/elements.db")))
		s.Isolate(2)
		s.Start(2)
		s.Kill(2)
		s.Heal()
		s.Boot(2)
		s.AwaitPrimary()
		s.Kill(1)
		s.AwaitReady(2)
		s.expectSpooledKeys(2)
	})
}

// A start that fails before or after the snapshot is repeated. The tier of this scenario still has keys
// that were deleted, which only the log before that snapshot knows.
func TestInterruptedImportOfDiskTier(t *testing.T) {
	faults := map[string]func(s *scenario) (repair func()){
		"no snapshot": func(s *scenario) func() {
			s.Disks[1].SetCapacity(s.Disks[1].Used() + 20_000)
			return s.Disks[1].Repair
		},
		"no rename": func(s *scenario) func() {
			obstacle := s.path(1, "disk/lateral/RespDB1/elements.db.imported")
			s.check(os.Mkdir(obstacle, 0o700))
			return func() { s.check(os.Remove(obstacle)) }
		},
	}
	for name, inject := range faults {
		t.Run(name, func(t *testing.T) {
			onDiskTiers(t, "disk-cluster-crashed", func(s *scenario) {
				repair := inject(s)
				for range 2 {
					if err := s.refusal(0); !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, fs.ErrExist) {
						s.T.Fatalf("Open = %v, want the injected fault", err)
					}
				}
				repair()
				s.takeOver(1)
				s.expectSpooledKeys(1)
			})
		})
	}
}

// contents returns the bytes of the data files and the tiers of host 1.
func (s *scenario) contents() map[string]string {
	all := map[string]string{}
	for name, size := range s.Disks[1].Files() {
		f, err := s.Disks[1].Mount().OpenFile(name, os.O_RDONLY)
		s.check(err)
		content, err := io.ReadAll(io.NewSectionReader(f, 0, size))
		s.check(errors.Join(err, f.Close()))
		all[name] = string(content)
	}
	names, _ := filepath.Glob(s.path(1, "disk/*/*/*"))
	for _, name := range names {
		content, err := os.ReadFile(name)
		s.check(err)
		all[name] = string(content)
	}
	return all
}

// If the keys would not all stay, the start changes nothing, and its message has a command that saves them.
func TestDiskTierThatDoesNotFit(t *testing.T) {
	for name, c := range map[string]struct {
		line      string
		maxMemory int64
	}{
		"maxmemory":  {maxMemory: 200_000},
		"MaxObjects": {line: "jcs.region.Orders.cacheattributes.MaxObjects=50"},
		"MaxBytes":   {line: "jcs.region.Orders.cacheattributes.MaxBytes=60000"},
	} {
		t.Run(name, func(t *testing.T) {
			onDiskTiers(t, "disk-listed", func(s *scenario) {
				fitting, before := s.File, s.contents()
				s.edit(`\z`, c.line)
				refusal, ok := errors.AsType[*tierimport.Refusal](s.refusal(c.maxMemory))
				command := "lateral backup all-keys.rdb --from=/state/lateral.data --disk-path=" + s.path(1, "disk") + " --db=1=Orders\n"
				if !ok || !strings.Contains(refusal.Saw, name) || !strings.Contains(refusal.Do, command) {
					s.T.Fatalf("Open = %v, want a refusal that mentions %s and %q", refusal, name, command)
				}
				if !maps.Equal(s.contents(), before) {
					s.T.Error("the refused start has changed a file")
				}
				s.File = fitting
				s.Boot(1)
				s.expectSpooledKeys(1)
			})
		})
	}
}

// The export of a stopped service has each key once, with its last value and TTL.
func TestExportOfDiskTiers(t *testing.T) {
	for _, name := range diskScenarios {
		t.Run(name, func(t *testing.T) {
			onDiskTiers(t, name, func(s *scenario) {
				before, file := s.contents(), new(bytes.Buffer)
				count, err := tierimport.Export{FS: s.Disks[1].Mount(), DataDir: "/state/lateral.data", DiskPaths: []string{s.path(1, "disk")},
					Numbers: map[string]int{"Orders": 1}, Version: rdb.Redis74}.Write(file)
				s.check(err)
				var got, want []string
				entries, reader := map[string]rdb.Entry{}, rdb.NewReader(file)
				for e, err := reader.Next(); err != io.EOF; e, err = reader.Next() {
					s.check(err)
					got = append(got, fmt.Sprint(e.Database, " ", e.Key))
					entries[got[len(got)-1]] = e
				}
				for db := range 2 {
					for _, k := range slices.Concat(commonKeys, spooledKeys(db)) {
						want = append(want, fmt.Sprint(db, " ", k.name))
					}
				}
				slices.Sort(got)
				if slices.Sort(want); !slices.Equal(got, want) || count != len(want) {
					s.T.Errorf("the export counts %d keys, and has %q, want %q", count, got, want)
				}
				if text, expires, members := entries["1 string"].Text, entries["1 timed"].Expires, len(entries["1 wide"].Members); text != "older" || expires/1000 != 4102444800 || members != 99 {
					s.T.Errorf("the export has the string %q, the expiry %d and %d fields, want older, 4102444800000 and 99", text, expires, members)
				}
				if !maps.Equal(s.contents(), before) {
					s.T.Error("the export has changed a file")
				}
			})
		})
	}
}

// A tier that the last run did not use may hold deleted keys, so only the operator can have it loaded.
func TestOutdatedDiskTier(t *testing.T) {
	onDiskTiers(t, "disk-local-stopped", func(s *scenario) {
		withLine := s.File
		s.edit("DiskPath=.*", "")
		s.Boot(1)
		s.Stop(1)
		s.File = withLine
		if err := s.refusal(0); !strings.Contains(err.Error(), "Restore=ALWAYS") {
			s.T.Fatalf("Open = %v, want a refusal that mentions Restore=ALWAYS", err)
		}
		s.edit(`\z`, "Restore=ALWAYS")
		s.Boot(1)
		s.expectSpooledKeys(1)
	})
}

// A tier at the manual's path is found after a clean stop, even if the user has removed its line.
func TestDiskTierWithoutItsLine(t *testing.T) {
	onFiles(t, "e2c1e59c", "e2c1e59c.zip", "disk-local-stopped", func(s *scenario) {
		defer func(path string) { tierimport.ManualPath = path }(tierimport.ManualPath)
		tierimport.ManualPath = s.path(1, "disk") // safe, because no parallel test runs yet
		s.edit(`(?m)^(DiskPath|Mode|MaxObjects)=.*`, "")
		s.Boot(1)
		s.expectSpooledKeys(1)
		s.Stop(1)
	})
}

// With the manual's DiskPath line and more data than memory, a cluster refuses the writes that do not
// fit, and keeps every acknowledged one through a stop and a power failure of all hosts.
func TestDiskPathGivesDatabasesNoTier(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	options := cluster.Options{ConfigureNode: func(_ int, c *lateral.Config) { c.MaxMemory = 16 << 20 }, File: func(host int) string {
		return fmt.Sprintf("%sjcs.auxiliary.DC.attributes.DiskPath=%s/%d\n", invitation.Regions, filepath.ToSlash(dir), host)
	}}
	cluster.Run(t, options, func(c *cluster.Cluster) {
		conn, stored := c.Client(2), 0
		for ; stored < 1000 && conn.Do("SET", fmt.Sprint("order:", stored), strings.Repeat("x", 25_000)) == "OK"; stored++ {
		}
		if stored < 100 || stored == 1000 {
			c.T.Fatalf("%d writes of 25 kB were acknowledged, want as many as fit into 16 MiB", stored)
		}
		for _, end := range []func(){func() { c.Stop(2); c.Stop(1) }, func() { c.PowerFail(1, 2) }} {
			end()
			c.Boot(1, 2)
			for host := range c.Nodes {
				c.Client(host).Expect(fmt.Sprint("#", stored), "DBSIZE")
			}
		}
	})
}
