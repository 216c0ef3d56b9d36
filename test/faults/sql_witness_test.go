// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package faults

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/sqltest"
)

// A sqlTrial is a trial of two hosts whose witness is a SQL server on a third machine.
type sqlTrial struct {
	*trial
	server *sqltest.Server
}

// With a SQL witness, reads and writes stay linearizable through faults of the hosts, the network and the SQL server.
// One host serves again within three seconds, and two partitioned hosts never both serve.
func TestSQLWitness(t *testing.T) {
	logging.Disable()
	for _, kind := range []sqltest.Kind{sqltest.MariaDB, sqltest.PostgreSQL} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			r := &sqlTrial{trial: &trial{Cluster: process.Start(t, process.Options{}), race: newRace(t)}}
			defer r.stop()
			for _, h := range r.Hosts {
				r.addClients(h)
			}
			r.undergo(r.Hosts[0], fault{"set-up", afterExit, nobody, func(*process.Host) { r.server = r.AddSQLWitness(kind) }})
			for range *rounds {
				r.undergoAll()
			}
			r.finish(t)
		})
	}
}

func (r *sqlTrial) undergoAll() {
	powerFailure := fault{"power failure", afterDeath, itself, r.restart((*process.Host).PowerOff)}
	cut := fault{"cut from both other machines", afterDeath, itself, r.cutWithSilentHost}
	for _, f := range []fault{powerFailure, cut} {
		r.AwaitSQLWitness()
		r.undergo(r.After(r.primary), f)
	}
	for _, f := range []fault{
		powerFailure,
		cut,
		{"pause", afterDeath, itself, r.pause},
		{"cut between the hosts", afterSilence, everybody, r.cutBetweenHosts},
		{"restarts without the SQL server", afterExit, nobody, r.restartHostsWithoutServer},
		{"power failure after a crash of the SQL server", afterSilence, itself, r.restart(r.crashServerThenHost)},
		{"crash of the SQL server during a cut", afterSilence, itself, r.crashServerDuringCut},
		{"restored dump during a cut", afterSilence, itself, r.restoreDuringCut},
		{"long cut with a hanging SQL server", afterSilence, everybody, r.cutWithHangingServer},
	} {
		r.AwaitSQLWitness()
		r.undergo(r.primary, f)
	}
}

// roundsOf returns how many rounds the clients of a host have completed.
func (r *race) roundsOf(h *process.Host) (n int64) {
	for _, c := range r.racers {
		if c.host == h {
			n += c.rounds.Load()
		}
	}
	return n
}

// expectNoService checks that the clients of some hosts complete no round while during runs. A client may still
// finish the round that it has begun.
func (r *sqlTrial) expectNoService(during func(), hosts ...*process.Host) {
	r.T.Helper()
	before := map[*process.Host]int64{}
	for _, h := range hosts {
		before[h] = r.roundsOf(h)
	}
	during()
	for _, h := range hosts {
		if rounds := r.roundsOf(h) - before[h]; rounds > clientsPerHost {
			r.T.Fatalf("%s has served %d rounds, but must not serve", h.Name, rounds)
		}
	}
}

// awaitRefusal waits until a host reports one of the given reasons why it may not continue alone.
func awaitRefusal(h *process.Host, reasons ...string) {
	h.T.Helper()
	h.AwaitSQLWitness(fmt.Sprint("one of the waits ", reasons), func(w *cache.SQLWitnessStatus) bool { return slices.Contains(reasons, w.Wait) })
}

// awaitWinner waits until one of the partitioned hosts serves, and returns that host. Neither host may serve at the call.
func (r *sqlTrial) awaitWinner() (winner *process.Host) {
	r.T.Helper()
	goals := map[*process.Host]int64{}
	for _, h := range r.Hosts {
		goals[h] = r.roundsOf(h) + 5*clientsPerHost
	}
	lab.Eventually(r.T, lab.MaxWait, func() error {
		for h, goal := range goals {
			if r.roundsOf(h) > goal {
				winner = h
				return nil
			}
		}
		return errors.New("neither host serves")
	})
	return winner
}

// expectOnly checks that winner keeps serving, while the other host learns that it has lost and does not serve.
func (r *sqlTrial) expectOnly(winner *process.Host, reasons ...string) {
	r.T.Helper()
	r.expectNoService(func() {
		awaitRefusal(r.After(winner), reasons...)
		time.Sleep(cutTime)
		r.awaitProgress()
	}, r.After(winner))
}

func (r *sqlTrial) cutWithSilentHost(h *process.Host) {
	r.Isolate(h)
	r.awaitProgress()
	r.expectOnly(r.After(h), cache.SQLWitnessUnanswered)
	r.Heal()
}

// cutBetweenHosts lets both hosts ask the SQL server. Either host may win.
func (r *sqlTrial) cutBetweenHosts(h *process.Host) {
	r.Partition(h, r.After(h))
	began, stalledBefore := time.Now(), r.stalls.Total()
	time.Sleep(100 * time.Millisecond) // for the replies that are under way
	winner := r.awaitWinner()
	took, stalled := time.Since(began), r.stalls.Total()-stalledBefore
	r.T.Logf("%s serves after %v; the machine stalled for %v", winner.Name, took, stalled)
	if took > afterSilence+stalled {
		r.late = append(r.late, fmt.Errorf("after a cut between the hosts, one host served after %v, want at most %v", took, afterSilence))
	}
	r.toggle(winner)
	r.expectOnly(winner, cache.SQLWitnessChoseOther)
	r.toggle(winner)
	r.Heal()
}

// restartHostsWithoutServer restarts one host after the other while the SQL server is down.
func (r *sqlTrial) restartHostsWithoutServer(first *process.Host) {
	r.server.Stop()
	first.AwaitSQLWitness("not ready", func(w *cache.SQLWitnessStatus) bool { return !w.Ready })
	for _, h := range []*process.Host{first, r.After(first)} {
		r.undergo(h, fault{"clean stop without the SQL server", afterExit, itself, r.restart((*process.Host).Stop)})
	}
	r.server.Boot()
}

// crashServerThenHost does not wait for the hosts to notice the crash, so the claim usually finds a dead connection.
func (r *sqlTrial) crashServerThenHost(h *process.Host) {
	r.server.Interrupt()
	h.PowerOff()
}

// loseThenAsk lets the other host win while h is unplugged. After change, h reaches the SQL server but not the other host.
func (r *sqlTrial) loseThenAsk(h *process.Host, change func(), reasons ...string) {
	r.Partition(h, r.After(h))
	h.CableOut()
	r.awaitProgress()
	change()
	h.CableIn()
	r.expectOnly(r.After(h), reasons...)
	r.Heal()
}

func (r *sqlTrial) crashServerDuringCut(h *process.Host) {
	r.loseThenAsk(h, func() { r.server.Crash(); r.server.Boot() }, cache.SQLWitnessChoseOther)
}

// restoreDuringCut brings back the row as it was before the other host won.
func (r *sqlTrial) restoreDuringCut(h *process.Host) {
	dump := r.server.Dump()
	r.loseThenAsk(h, func() {
		// The winner's check can create the table in the middle of a restore, which then fails.
		lab.Eventually(r.T, lab.MaxWait, func() error { _, err := r.server.TrySQL(dump); return err })
	}, cache.SQLWitnessCannotChoose)
}

// cutWithHangingServer checks that no host takes over by timeout, and that only one host serves once the server answers.
func (r *sqlTrial) cutWithHangingServer(h *process.Host) {
	r.server.Pause()
	r.Partition(h, r.After(h))
	awaitRefusal(h, cache.SQLWitnessUnanswered)
	r.expectNoService(func() { time.Sleep(longCutTime) }, r.Hosts...)
	r.server.Resume()
	r.expectOnly(r.awaitWinner(), cache.SQLWitnessChoseOther)
	r.Heal()
}
