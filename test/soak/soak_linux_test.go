// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

var (
	seed     = flag.Uint64("seed", 0, "chooses the steps; 0 draws a new one")
	duration = flag.Duration("duration", 4*time.Minute, "for how long steps begin")
	deb      = flag.String("package", "", "the absolute path of the .deb to install; by default that of the working tree")
	only     = flag.String("step", "", "a regular expression for the names of the steps to take")
)

// A soak holds the cluster and the applications of a soak test. Only the test's goroutine may call its methods.
type soak struct {
	*process.Cluster
	packages packages
	rnd      *rand.Rand
	meter    *meter
	traffic  *traffic

	hosts   []*host
	primary *host // the primary at the start of the current step
	elder   *host // the host that is no longer restarted; nil in the first half of the run

	nextPassword string // valid in addition to the current password until the step ends
	appendfsync  string // the value last set with CONFIG SET
	fullUntil    int    // the last step in which the cache has no limit of its own
	entries      int    // the number of items in each key of catalogueDB
	repaired     moment // when the last repair of the current step began
	lingers      time.Duration
	suspicions   suspicions
	tally        tally
}

// A host is a machine of the cluster, with the checkers' state for it.
type host struct {
	*process.Machine
	role    role
	duty    duty
	clients *clients // nil while no application runs on it
	life    life

	leaving     atomic.Bool // from lateral leave until its applications are stopped
	staleSecret bool        // the cluster secret was rotated after this host joined
}

// A role says whether a host stores all keys (full), only votes (witness), or only caches keys (light).
type role string

const (
	full    role = "full"
	witness role = "witness"
	light   role = "light"
)

// A tally is the summary of a run.
type tally struct {
	steps, calls, inDoubt int
	longestWait           time.Duration
	longestReturn         time.Duration
}

func TestSoak(t *testing.T) {
	lab.Long(t)
	logging.Disable() // go-redis would log each failed attempt to reach a host that is down
	if *seed == 0 {
		*seed = rand.Uint64N(1e9) + 1
	}
	t.Logf("to repeat the steps: LATERAL_FULL=1 go test -tags ci -v ./test/soak -seed %d -duration %v -timeout 0", *seed, *duration)
	s := newSoak(t)
	defer s.end()
	s.found()
	s.addLight()

	began := time.Now()
	var deck []step
	for time.Since(began) < *duration {
		if s.elder == nil && time.Since(began) > *duration/2 {
			s.elder = s.anyOf(s.withRole(full))
			s.logf("%s is not restarted from now on", s.elder.Name)
		}
		if len(deck) == 0 {
			deck = s.shuffledSteps()
		}
		s.take(deck[0])
		deck = deck[1:]
	}
	t.Logf("%d steps; %d linearizable calls, %d in doubt; %s", s.tally.steps, s.tally.calls, s.tally.inDoubt, s.traffic.summary())
	t.Logf("the longest wait on a host that had to serve was %v, and the longest return %v; the machine starved for %v",
		s.tally.longestWait, s.tally.longestReturn, s.meter.starved().Round(time.Second))
}

func newSoak(t *testing.T) *soak {
	s := &soak{Cluster: process.New(t, process.Options{Program: "lateral", Hosts: 4}), rnd: rand.New(rand.NewPCG(*seed, 0))}
	s.traffic = newTraffic(t)
	s.packages = buildPackages(t)
	for i, role := range []role{full, full, witness} {
		s.hosts = append(s.hosts, &host{Machine: process.NewMachine(s.Hosts[i]), role: role})
	}
	s.meter = startMeter(t, s.hosts)
	s.traffic.meter = s.meter
	return s
}

// end saves the hosts' systemd journals, and stops the applications before the hosts shut down.
func (s *soak) end() {
	for _, h := range s.hosts {
		journal := h.Journal()
		if err := os.WriteFile(filepath.Join(s.T.ArtifactDir(), h.Name+".journal"), []byte(journal), 0o644); err != nil {
			s.T.Error(err)
		}
		if s.T.Failed() {
			lines := strings.Split(journal, "\n")
			s.T.Logf("the end of the journal of %s:\n%s", h.Name, strings.Join(lines[max(len(lines)-40, 0):], "\n"))
		}
	}
	for _, h := range s.hosts {
		h.stopClients()
	}
}

// A step is an operator task or a fault. Hosts may still be recovering when run returns.
type step struct {
	name string
	run  func(*soak, *host)
	on   []role // the roles that the step applies to; nil means all
	ends reach  // which services the step restarts
}

// A reach says which services a step restarts.
type reach int

const (
	none reach = iota
	itself
	several
)

// shuffledSteps returns each selected step once, in random order.
func (s *soak) shuffledSteps() []step {
	wanted := regexp.MustCompile(*only)
	deck := slices.DeleteFunc(slices.Concat(faults(), tasks(), chores()), func(st step) bool { return !wanted.MatchString(st.name) })
	if len(deck) == 0 {
		s.T.Fatalf("no step matches %q", *only)
	}
	s.rnd.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	return deck
}

// take runs a step on a random suitable host, or skips the step if there is none.
func (s *soak) take(st step) {
	fitting := slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool {
		return !st.fits(h) || (st.ends == itself && h == s.elder)
	})
	if len(fitting) == 0 || (st.ends == several && s.elder != nil) {
		return
	}
	if slices.Contains(fitting, s.primary) { // weight the primary double, because its faults matter most
		fitting = append(fitting, s.primary)
	}
	s.takeOn(s.anyOf(fitting), st)
}

func (st step) fits(h *host) bool { return st.on == nil || slices.Contains(st.on, h.role) }

func (s *soak) takeOn(h *host, st step) {
	s.tally.steps++
	s.logf("step %d: %s, on %s (%s)", s.tally.steps, st.name, h.Name, s.roleOf(h))
	s.repaired, s.lingers = moment{}, 0
	st.run(s, h)
	s.check()
}

// check waits until the cluster has recovered from a step, runs all checkers, and stops the run if one
// fails.
func (s *soak) check() {
	back := s.awaitReturn()
	s.awaitHealth()
	s.checkSuspicions()
	s.limitCache()
	s.awaitProgress()
	wait := s.checkWaits()
	s.traffic.hold(func() {
		s.checkAnswers()
		s.changePassword()
	})
	s.logf("  wait %v, return %v; %s", wait, back, s.checkGrowth())
	s.stopIfFailed()
	s.awaitProgress()
}

func (s *soak) stopIfFailed() {
	if s.T.Failed() {
		s.T.FailNow()
	}
}

func (s *soak) logf(format string, args ...any) {
	s.T.Helper()
	s.T.Logf("%s %s", stamp(), fmt.Sprintf(format, args...))
}

// stamp is the time as the journals show it.
func stamp() string { return time.Now().UTC().Format("15:04:05.000") }

func (s *soak) anyOf(hosts []*host) *host { return hosts[s.rnd.IntN(len(hosts))] }

func (s *soak) withRole(roles ...role) []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return !slices.Contains(roles, h.role) })
}

func (s *soak) others(h *host) []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(other *host) bool { return other == h })
}

// otherCopy returns a host with all keys, other than the given one.
func (s *soak) otherCopy(h *host) *host {
	return s.anyOf(slices.DeleteFunc(s.others(h), func(other *host) bool { return other.role != full }))
}

// roleOf returns a host's role as the cluster status reports it.
func (s *soak) roleOf(h *host) string {
	switch {
	case h == s.primary:
		return "primary"
	case h.role == full:
		return "copy"
	}
	return string(h.role)
}
