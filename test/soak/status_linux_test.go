// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/ops/health"
)

// The time limits for lateral status to report a fault and a recovery. The guide does not specify them.
const (
	blameLimit  = 10 * time.Second
	healthLimit = 20 * time.Second
)

// status fetches the cluster status over HTTP, because starting lateral status each time would use
// most of a run's CPU time.
func (s *soak) status(h *host) (web.ClusterStatus, error) {
	ctx, cancel := context.WithTimeout(s.T.Context(), time.Minute)
	defer cancel()
	st, err := h.HTTP.Cluster(ctx)
	return s.withoutStarvation(st), err
}

// withoutStarvation removes reports of slow hosts while the machine is CPU-starved.
func (s *soak) withoutStarvation(st web.ClusterStatus) web.ClusterStatus {
	if len(st.Problems) > 0 && s.meter.isStarving() {
		st.Problems = slices.DeleteFunc(st.Problems, func(p health.Problem) bool { return p.Code == health.HostSlow })
		st.Healthy = len(st.Problems) == 0
	}
	return st
}

// A listing is a host's row in the cluster status.
type listing struct{ name, role, state, version string }

func listings(st web.ClusterStatus) (list []listing) {
	for _, h := range st.Hosts {
		list = append(list, listing{h.Name, h.Role, h.State, h.Version})
	}
	return list
}

// awaitHealth waits until every host reports a healthy and accurate status, and records the primary.
func (s *soak) awaitHealth() {
	s.T.Helper()
	s.within(healthLimit+s.lingers, s.meter.now(), func() error {
		if err := s.findPrimary(); err != nil {
			return err
		}
		for _, h := range s.hosts {
			st, err := s.status(h)
			if err == nil {
				err = s.checkHealthy(st)
			}
			if err != nil {
				return fmt.Errorf("the status on %s: %w", h.Name, err)
			}
		}
		return s.checkCommand(s.hosts[s.tally.steps%len(s.hosts)])
	})
}

// findPrimary records the primary by asking each host that stores data for its own role, independently of the cluster status.
func (s *soak) findPrimary() error {
	var primaries []*host
	for _, h := range s.withRole(full) {
		st, err := h.HTTP.Status(s.T.Context())
		if err != nil {
			return err
		}
		if st.Order != nil && st.Order.IsPrimary {
			primaries = append(primaries, h)
		}
	}
	if len(primaries) != 1 {
		return fmt.Errorf("%d hosts are the primary", len(primaries))
	}
	s.primary = primaries[0]
	return nil
}

func (s *soak) checkHealthy(st web.ClusterStatus) error {
	var want []listing
	for _, h := range s.hosts {
		want = append(want, listing{h.Name, s.roleOf(h), "ready", s.packages.version})
	}
	switch {
	case slices.ContainsFunc(st.Hosts, func(h health.Host) bool { return h.Light != nil && !h.Light.Leased }):
		return errors.New("the light host answers no read itself")
	case !st.Healthy:
		return fmt.Errorf("it has the problems %+v", st.Problems)
	case !slices.Equal(listings(st), want):
		return fmt.Errorf("it lists %v, want %v", listings(st), want)
	case st.Survives.Hosts != 1, !st.Survives.Split, !st.Survives.Restart:
		return fmt.Errorf("fault tolerance = %+v, want one host, a split and a restart", st.Survives)
	}
	return nil
}

// checkCommand checks that lateral status reports a healthy cluster with plausible database sizes, and that its exit status matches its output.
func (s *soak) checkCommand(h *host) error {
	output, exit := h.Try("status", "--json")
	var st web.ClusterStatus
	err := json.Unmarshal([]byte(output), &st)
	if err != nil || st.Healthy != (exit == 0) {
		s.T.Fatalf("%s: lateral status on %s has the exit status %d: %v\n%s", stamp(), h.Name, exit, err, output)
	}
	err = s.checkHealthy(s.withoutStarvation(st))
	if s.entries > 0 {
		err = errors.Join(err, checkFigures(st, h.role))
	}
	if err != nil {
		return fmt.Errorf("lateral status on %s: %w", h.Name, err)
	}
	return nil
}

func checkFigures(st web.ClusterStatus, of role) error {
	const overdue = 3 * time.Minute
	if st.Backup == nil || st.Now.Sub(st.Backup.At) > overdue {
		return fmt.Errorf("the last backup is %+v", st.Backup)
	}
	if of != full {
		return nil
	}
	keys, memory := map[string]int{}, map[string]int64{}
	for _, db := range st.Databases {
		keys[db.Name], memory[db.Name] = db.Keys, db.Memory
	}
	if keys[fmt.Sprint(catalogueDB)] != catalogueKeys || memory[fmt.Sprint(cacheDB)] < cacheLimit*3/4 {
		return fmt.Errorf("it has the databases %+v, want the catalogue and a full cache", st.Databases)
	}
	return nil
}

// awaitBlame waits until the remaining hosts report away, and no other host, as unavailable.
func (s *soak) awaitBlame(away *host) {
	s.T.Helper()
	s.awaitStatus(s.others(away), func(st web.ClusterStatus) error {
		for _, h := range s.hosts {
			ready := slices.ContainsFunc(listings(st), func(l listing) bool { return l.name == h.Name && l.state == "ready" })
			if ready == (h == away) {
				return fmt.Errorf("%s is away, and it lists %v", away.Name, listings(st))
			}
		}
		switch {
		case (st.Survives.Hosts > 0) != (away.role == light):
			return fmt.Errorf("%s is away, and it survives %+v", away.Name, st.Survives)
		case away.role != light:
			return names(st, away)
		case !st.Healthy: // any number of light hosts may vanish
			return fmt.Errorf("only a light host is away, and it has %+v", st.Problems)
		}
		return nil
	})
}

// awaitProblem waits until each of the given hosts reports an unhealthy cluster, with a problem that mentions the faulty host.
func (s *soak) awaitProblem(on []*host, of *host) {
	s.T.Helper()
	s.awaitStatus(on, func(st web.ClusterStatus) error { return names(st, of) })
}

func names(st web.ClusterStatus, h *host) error {
	for _, p := range st.Problems {
		if strings.Contains(p.Text, h.Name) && !st.Healthy {
			return nil
		}
	}
	return fmt.Errorf("no problem names %s: %s: %+v", h.Name, st.Summary, st.Problems)
}

func (s *soak) awaitStatus(on []*host, check func(web.ClusterStatus) error) {
	s.T.Helper()
	began := s.meter.now()
	for _, h := range on {
		s.within(blameLimit, began, func() error {
			st, err := s.status(h)
			if err == nil {
				err = check(st)
			}
			if err != nil {
				return fmt.Errorf("the status on %s: %w", h.Name, err)
			}
			return nil
		})
	}
}

// watchCalm checks that the status stays healthy for ten seconds without faults, unless the machine is
// CPU-starved.
func (s *soak) watchCalm(h *host) {
	for range 10 {
		st, err := s.status(h)
		time.Sleep(time.Second)
		if err == nil && st.Healthy {
			continue
		}
		time.Sleep(slowWindow) // give the meter time to detect starvation
		if !s.meter.isStarving() {
			s.T.Fatalf("%s: nothing has happened, but the status on %s has %+v: %v", stamp(), h.Name, st.Problems, err)
		}
	}
}
