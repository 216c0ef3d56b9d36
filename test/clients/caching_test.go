// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// cachers lists the drivers of clients with client-side caching. The field need builds a driver and returns
// its command for a database.
var cachers = []struct {
	name string
	dbs  []string
	need func(t *testing.T) func(db string) *exec.Cmd
}{
	{"jedis", []string{"0", "1"}, jedis.driver},
	{"lettuce", []string{"0", "1"}, lettuce.driver},
	{"go-redis", []string{"0"}, goDriver("go-redis")}, // it caches database 0 only
	{"valkey-go", []string{"0", "1"}, goDriver("valkey-go")},
}

func goDriver(client string) func(t *testing.T) func(db string) *exec.Cmd {
	return func(t *testing.T) func(db string) *exec.Cmd {
		bin := filepath.Join(needGo(t), "caching")
		return func(db string) *exec.Cmd { return exec.Command(bin, client, db) }
	}
}

// A value in a client-side cache on one host must be invalidated by a write on the other host. The test
// uses SET in database 0 and DEL in database 1.
func TestCaching(t *testing.T) {
	lab.Long(t)
	for _, c := range cachers {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			command := c.need(t)
			s := newSite(t)
			if c.name == "lettuce" && !lab.Exhaustive() {
				c.dbs = c.dbs[:1] // limit the number of JVMs that a run starts
			}
			for _, db := range c.dbs {
				a, b := s.drive(s.a, command(db)), s.drive(s.b, command(db))
				a.want("OK", "set k 0")
				a.want("0 hits 0", "get k")
				a.want("0 hits 1", "get k")
				for i := 1; i <= 20; i++ {
					value := fmt.Sprint(i)
					if db == "0" {
						b.want("OK", "set k "+value)
					} else {
						b.until(fmt.Sprint(i-1)+" ", "get k") // wait until b has the value that it is about to delete
						b.ask("del k")
						a.until("null ", "get k")
						a.want("OK", "set k "+value)
					}
					a.until(value+" ", "get k")
				}
				kept := func() (hits int) {
					if n, err := fmt.Sscanf(a.ask("get k"), "20 hits %d", &hits); n != 1 {
						t.Fatal(err)
					}
					return hits
				}
				eventually(t, func() error { // an invalidation may still be under way
					if before, after := kept(), kept(); after != before+1 {
						return fmt.Errorf("database %s: the last value is not kept: hits %d, then %d", db, before, after)
					}
					return nil
				})
			}
		})
	}
}

// until repeats a request until the reply starts with begin.
func (d *driver) until(begin, line string) {
	d.t.Helper()
	eventually(d.t, func() error {
		if got := d.ask(line); !strings.HasPrefix(got, begin) {
			return fmt.Errorf("%s: still %s, not %s", line, got, begin)
		}
		return nil
	})
}
