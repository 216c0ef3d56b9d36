// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// dataDir is the data directory of the packaged lateral.service.
const dataDir = "/var/lib/lateral/lateral/lateral.data"

// faults returns the failures that a cluster survives according to the guide.
func faults() []step {
	voters := []role{full, witness}
	return []step{
		{name: "stop", run: (*soak).stop, ends: itself},
		{name: "crash", run: (*soak).crash, ends: itself},
		{name: "crash under writes", run: (*soak).crashUnderWrites, on: []role{full}, ends: itself},
		{name: "power failure", run: (*soak).powerFailure, ends: itself},
		{name: "pause", run: (*soak).pause},
		{name: "cut", run: (*soak).cut},
		{name: "cut beyond the wait of clients", run: (*soak).longCut, on: []role{full, light}},
		{name: "one-way cut", run: (*soak).mute},
		{name: "rejecting firewall", run: (*soak).reject},
		{name: "flapping link with the primary", run: (*soak).flap},
		{name: "lost packets", run: (*soak).losePackets},
		{name: "full disk", run: (*soak).fullDisk, on: []role{full}},
		{name: "lost disk", run: (*soak).loseDisk, on: voters, ends: itself},
		{name: "damaged files", run: (*soak).damageFiles, on: []role{full}, ends: itself},
		{name: "crash of all", run: (*soak).crashAll, ends: several},
		{name: "stop of all", run: (*soak).stopAll, ends: several},
	}
}

// fail tells the checkers that h is about to fail, and that the other hosts must respond within wait.
func (s *soak) fail(h *host, wait time.Duration) {
	s.excuse(h)
	s.allowWait(wait)
	s.traffic.jobs.expectLostAnswers()
}

// checkSurvivors checks that the other hosts report an unavailable host and keep serving, then runs an
// operator task on one of them.
func (s *soak) checkSurvivors(away *host) {
	s.awaitBlame(away)
	s.awaitProgress()
	all := chores()
	chore, h := all[s.rnd.IntN(len(all))], s.otherCopy(away)
	s.logf("  meanwhile: %s, on %s", chore.name, h.Name)
	chore.run(s, h)
	s.awaitProgress()
}

// stopService stops a host cleanly. No reply may be lost, because a stopping host answers every
// command that it has executed.
func (s *soak) stopService(h *host) {
	s.excuse(h)
	h.life.ends()
	h.Type("systemctl stop lateral")
	if output, exit := h.Try("status"); exit != 2 {
		s.T.Fatalf("lateral status on %s, which is stopped, has the exit status %d\n%s", h.Name, exit, output)
	}
}

func (s *soak) startService(h *host) {
	s.repair()
	h.Type("systemctl start --no-block lateral")
}

func (s *soak) stop(h *host) {
	s.stopService(h)
	s.checkSurvivors(h)
	s.startService(h)
}

// crash kills the service, and lets systemd restart it.
func (s *soak) crash(h *host) {
	s.fail(h, calmWait)
	s.kill(h)
}

func (s *soak) kill(h *host) {
	h.life.ends()
	h.Type("systemctl kill --signal KILL lateral")
	s.repair()
}

// crashUnderWrites kills h while another host is receiving pipelined cache writes.
func (s *soak) crashUnderWrites(h *host) {
	s.fail(h, calmWait)
	h.life.ends()
	h.Type("(sleep 0.2; systemctl kill --signal KILL lateral) >/dev/null 2>&1 &")
	pid, writer := h.ServicePID(), s.otherCopy(h)
	for began := time.Now(); h.ServicePID() == pid && time.Since(began) < time.Minute; {
		s.fillCache(writer, mebibyte)
	}
	s.repair()
}

func (s *soak) powerOff(h *host) {
	s.fail(h, calmWait)
	h.life.ends()
	h.PowerOff()
}

func (s *soak) powerFailure(h *host) {
	s.powerOff(h)
	s.checkSurvivors(h)
	s.repair()
	h.PowerOn()
}

// pause suspends a service with SIGSTOP, as if its whole machine were paused. It disables systemd's
// watchdog, which would restart the service during a long task.
func (s *soak) pause(h *host) {
	s.fail(h, calmWait)
	s.suspicions.expect(h)
	h.Type("systemctl service-watchdogs no && systemctl kill --signal STOP lateral")
	s.checkSurvivors(h)
	s.repair()
	h.Type("systemctl kill --signal CONT lateral && systemctl service-watchdogs yes")
}

func (s *soak) heal() {
	s.repair()
	s.Heal()
}

func (s *soak) cut(h *host) {
	s.fail(h, calmWait)
	s.suspicions.expect(h)
	s.Isolate(h.Host)
	s.checkSurvivors(h)
	s.awaitProblem([]*host{h}, h)
	s.heal()
}

// longCut partitions a host until its clients get LOADING.
func (s *soak) longCut(h *host) {
	s.fail(h, calmWait)
	s.suspicions.expect(h)
	s.Isolate(h.Host)
	s.awaitBlame(h)
	time.Sleep(38 * time.Second)
	s.heal()
}

func (s *soak) mute(h *host) {
	s.fail(h, afterSilence)
	s.suspicions.expect(h)
	for _, other := range s.others(h) {
		s.Block(h.Host, other.Host)
	}
	s.checkSurvivors(h)
	s.heal()
}

func (s *soak) reject(h *host) {
	s.fail(h, calmWait)
	s.suspicions.expect(h)
	s.Reject(h.Host)
	s.checkSurvivors(h)
	s.heal()
}

// flap repeatedly breaks the link between the primary and another host. Only the other host may stop
// serving.
func (s *soak) flap(h *host) {
	if h == s.primary {
		h = s.otherCopy(h)
	}
	s.fail(h, afterSilence)
	s.suspicions.expect(h, s.primary)
	for range 4 {
		s.Partition(h.Host, s.primary.Host)
		s.traffic.flapped.Store(new(s.meter.now()))
		time.Sleep(time.Duration(100+s.rnd.IntN(2500)) * time.Millisecond)
		s.heal()
		time.Sleep(time.Duration(100+s.rnd.IntN(500)) * time.Millisecond)
	}
}

func (s *soak) losePackets(h *host) {
	s.allowWait(afterSilence)
	s.suspicions.expect(s.hosts...) // every host has a lossy link
	for _, other := range s.others(h) {
		s.Lose(h.Host.Host, other.Host.Host, 2)
		s.Lose(other.Host.Host, h.Host.Host, 2)
	}
	time.Sleep(8 * time.Second)
	s.heal()
}

// fullDisk fills a host's disk. The host must keep serving.
func (s *soak) fullDisk(h *host) {
	if s.appendfsync != "everysec" { // writes wait for this disk until the cluster excludes the host
		s.allowWait(afterSilence)
	}
	s.eventually(func() error { // keep filling, because the host frees space by deleting old restore points
		h.FillDisk()
		s.fillCache(h, mebibyte)
		for _, asked := range s.hosts {
			st, err := s.status(asked)
			named := slices.ContainsFunc(st.Problems, func(p health.Problem) bool { return p.Code == cache.FaultDisk && p.Host == h.Name })
			if !named {
				return fmt.Errorf("the disk of %s is full, and the status on %s has %+v: %v", h.Name, asked.Name, st.Problems, err)
			}
		}
		return nil
	})
	s.awaitProgress()
	h.FreeDisk()
	s.lingers = time.Minute // the status reports a failed backup until the next backup succeeds
}

// loseDisk deletes a host's state but keeps its configuration. The host needs a new invitation only if
// the secret has been rotated.
func (s *soak) loseDisk(h *host) {
	s.stopService(h)
	h.Type("rm -r /var/lib/lateral/lateral")
	s.checkSurvivors(h)
	s.startService(h)
	if h.staleSecret {
		s.join(h, s.otherCopy(h), "--force")
	}
}

// damageFiles overwrites bytes in the middle of the largest file.
func (s *soak) damageFiles(h *host) {
	s.stopService(h)
	h.Type("cd " + dataDir + ` && file=$(ls -Sp | grep -v / | head -1) &&
		printf 'not what was written' | dd of="$file" bs=1 seek=$(($(stat -c %s "$file") / 2)) conv=notrunc`)
	s.startService(h)
	s.awaitReturn()
	s.deleteSetAside(h)
}

func (s *soak) crashAll(*host) {
	for _, h := range s.hosts {
		s.fail(h, calmWait)
		h.life.ends()
	}
	for _, h := range s.hosts {
		h.Type("systemctl kill --signal STOP lateral") // pause all hosts first, so that none fails over
	}
	for _, i := range s.rnd.Perm(len(s.hosts)) {
		s.kill(s.hosts[i])
	}
}

func (s *soak) stopAll(*host) {
	s.excuse(s.hosts...)
	for _, i := range s.rnd.Perm(len(s.hosts)) {
		s.stopService(s.hosts[i])
	}
	for _, i := range s.rnd.Perm(len(s.hosts)) {
		s.startService(s.hosts[i])
	}
}
