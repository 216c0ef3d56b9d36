// SPDX-License-Identifier: Apache-2.0

package formats

import (
	"context"
	"encoding/json"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/witnessadmin"
)

// The hosts log in with the stored URL, continue the stored row, and fail over with its token.
func TestSQLWitness(t *testing.T) {
	const url = "postgres://postgres:sql-password@198.51.100.9/postgres"
	eachRelease(t, "a7161a0a", "sql", func(s *scenario) {
		name, value, _ := strings.Cut(strings.TrimSpace(s.read(9, "lateral_witness")), "|")
		var stored struct{ Token, Server, Boot string }
		s.check(json.Unmarshal([]byte(value), &stored))
		row := &sqlRow{row: arbiter.Row{Value: value, Server: stored.Server, Boot: stored.Boot}}
		s.OpenWitness = func(host int) witnessadmin.Opener {
			return func(gotURL, gotName string) (witnessadmin.Store, string, error) {
				if gotURL != url || gotName != name {
					s.T.Errorf("h%d opens the row %s at %s, want %s at %s", host, gotName, gotURL, name, url)
				}
				return row, "postgres://postgres@198.51.100.9/postgres", nil
			}
		}
		s.Boot(s.hosts...)
		time.Sleep(20 * time.Second)
		if now, _ := row.Read(context.Background()); now.Value == value || !strings.Contains(now.Value, stored.Token) {
			s.T.Errorf("the row is %s, want new marks and the token of %s", now.Value, value)
		}
		primary, replica := s.AwaitPrimary(), s.Replicas()[0]
		s.Partition(primary, replica)
		s.Kill(primary)
		s.AwaitReady(replica)
		s.expectKeys(replica, 0, groupKeys...)
	})
}

// An sqlRow stands in for a row on a SQL server.
type sqlRow struct {
	witnessadmin.Store // nil, because only "lateral config set" calls the other methods

	mu  sync.Mutex
	row arbiter.Row
}

func (r *sqlRow) Read(context.Context) (arbiter.Row, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.row, nil
}

func (r *sqlRow) Swap(_ context.Context, old arbiter.Row, value string) (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old != r.row {
		return false, nil
	}
	r.row.Value = value
	return true, nil
}

func (*sqlRow) Instance(context.Context) (string, error) { return "only", nil }
func (*sqlRow) Inspect() (arbiter.Route, error)          { return arbiter.Route{}, nil }
func (*sqlRow) Address() netip.Addr                      { return netip.Addr{} }
func (*sqlRow) Renew(context.Context) error              { return nil }
func (*sqlRow) Close()                                   {}
