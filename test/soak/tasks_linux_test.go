// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/testutil/lab"
)

// tasks returns the guide's operator tasks that need all hosts to be up.
func tasks() []step {
	copies := []role{full}
	return []step{
		{name: "nothing", run: (*soak).watchCalm},
		{name: "restart", run: (*soak).restart, ends: itself},
		{name: "failover", run: (*soak).failover, on: copies},
		{name: "doctor", run: (*soak).doctor},
		{name: "undo a FLUSHALL", run: (*soak).undoFlushAll, on: copies},
		{name: "restore all from a backup", run: (*soak).restoreAll, on: copies},
		{name: "retire a host and add it again", run: (*soak).retire, ends: itself},
		{name: "replace a dead host", run: (*soak).replace, on: []role{full, witness}, ends: itself},
		{name: "take over by hand", run: (*soak).takeOver, on: copies, ends: several},
	}
}

// chores are the tasks of the guide that can also be done while a host is away.
func chores() []step {
	copies := []role{full}
	return []step{
		{name: "change a setting", run: (*soak).changeSetting, on: copies},
		{name: "sync every write", run: (*soak).syncWrites, on: copies},
		{name: "add a password", run: (*soak).addPassword, on: copies},
		{name: "rotate the secret", run: (*soak).rotate, on: copies},
		{name: "fill all memory", run: (*soak).fillMemory, on: copies},
		{name: "undo a FLUSHDB", run: (*soak).undoFlush, on: copies},
		{name: "restore one database from a backup", run: (*soak).restoreCatalogue, on: copies},
		{name: "import from Redis", run: (*soak).importRedis, on: copies},
	}
}

// restart restarts a service. Its clients must stay connected and see only a pause.
func (s *soak) restart(h *host) {
	h.duty.allow(afterSilence)
	h.life.ends()
	h.Type("systemctl restart lateral && lateral ready --wait 60s")
}

// doctor checks that lateral doctor finds no problem, except slow hosts during CPU starvation, and the false suspicions
// of a host that checkSuspicions has traced to injected faults.
func (s *soak) doctor(h *host) {
	output, exit := h.Try("doctor")
	isReported := func(name string) bool {
		return regexp.MustCompile(name + `(/\S+)? was taken for dead `).MatchString(output)
	}
	reportsOnlySilences := strings.Contains(output, "\n0 failures, 1 warning,") && slices.ContainsFunc(s.suspicions.explained, isReported)
	if exit != 0 && !reportsOnlySilences && !(s.meter.isStarving() && strings.Contains(output, " is slow")) {
		s.T.Fatalf("lateral doctor on %s has the exit status %d\n%s", h.Name, exit, output)
	}
}

func (s *soak) failover(h *host) { h.Lateral("failover", s.otherCopy(s.primary).Name) }

func (s *soak) changeSetting(h *host) {
	value := fmt.Sprint(3000 + s.rnd.IntN(1000))
	h.Lateral("config", "set", "timeout", value)
	for _, other := range s.withRole(full, light) {
		if other.duty.isExcused() {
			continue
		}
		if got := fmt.Sprint(s.do(other, mainDB, "CONFIG", "GET", "timeout")); got != "map[timeout:"+value+"]" {
			s.T.Fatalf("%s has %s, want %s", other.Name, got, value)
		}
	}
}

func (s *soak) syncWrites(h *host) {
	s.appendfsync = []string{"always", "everysec"}[s.rnd.IntN(2)]
	s.logf("  appendfsync %s", s.appendfsync)
	s.do(h, mainDB, "CONFIG", "SET", "appendfsync", s.appendfsync)
}

// addPassword gives the default user a second password. changePassword removes the old one after all hosts have recovered.
func (s *soak) addPassword(h *host) {
	s.nextPassword = fmt.Sprint("password-of-step-", s.tally.steps)
	s.do(h, mainDB, "ACL", "SETUSER", "default", ">"+s.nextPassword)
}

// changePassword gives the applications the password that was added, if any, and removes the old one.
func (s *soak) changePassword() {
	if s.nextPassword == "" {
		return
	}
	old := s.traffic.password()
	s.traffic.secret.Store(s.nextPassword)
	s.nextPassword = ""
	s.do(s.anyOf(s.withRole(full, light)), mainDB, "ACL", "SETUSER", "default", "<"+old)
	for _, h := range s.withRole(full, light) {
		stranger := h.Client()
		if reply := stranger.Do("AUTH", old); !strings.HasPrefix(reply, "-WRONGPASS") {
			s.T.Errorf("%s answers the old password with %s", h.Name, reply)
		}
		stranger.Close()
	}
}

func (s *soak) rotate(h *host) {
	if slices.ContainsFunc(s.withRole(light), func(h *host) bool { return h.duty.isExcused() }) {
		return // a rotation does not wait for a light host, which would need a new invitation
	}
	s.allowWait(afterSilence)
	output, exit := h.Try("rotate")
	waits := slices.ContainsFunc(s.hosts, func(h *host) bool { return h.duty.isExcused() })
	if exit != 0 && (exit != 1 || !waits) {
		s.T.Fatalf("lateral rotate on %s has the exit status %d\n%s", h.Name, exit, output)
	}
	for _, h := range s.hosts {
		h.staleSecret = true
	}
}

// fillMemory lifts the limit of the cache, so that it takes all memory that the queues and sessions leave.
func (s *soak) fillMemory(h *host) {
	h.Lateral("config", "unset", "maxmemory-db1")
	s.fillCache(h, roomForKeys-cacheLimit)
	s.fullUntil = s.tally.steps + 2
}

func (s *soak) isFull() bool { return s.fullUntil > 0 && s.tally.steps <= s.fullUntil }

// limitCache restores the cache database's memory limit two steps after fillMemory removed it, because a host at maxmemory uses several times more CPU.
func (s *soak) limitCache() {
	if s.tally.steps != s.fullUntil || s.fullUntil == 0 {
		return
	}
	h := s.anyOf(s.withRole(full))
	h.Lateral("config", "set", "maxmemory-db1", fmt.Sprint(cacheLimit), "--yes")
	s.eventually(func() error {
		if keys := s.do(h, cacheDB, "DBSIZE").(int64); keys > cacheLimit/(pageSize-100) {
			return fmt.Errorf("the cache has %d pages", keys)
		}
		return nil
	})
}

// A restorePoint is a line of lateral restore.
type restorePoint struct {
	Name, Kind string
	Time       time.Time
}

func (s *soak) restorePoints(h *host) []restorePoint {
	var list struct{ Points []restorePoint }
	output := h.Type("lateral restore --json 2>/dev/null")
	if err := json.Unmarshal([]byte(output), &list); err != nil {
		s.T.Fatalf("lateral restore on %s: %v\n%s", h.Name, err, output)
	}
	return list.Points
}

func (s *soak) restoreLastFlush(h *host) {
	flushes := slices.DeleteFunc(s.restorePoints(h), func(p restorePoint) bool { return p.Kind != "flush" })
	if len(flushes) == 0 {
		s.T.Fatalf("%s lists no flush", h.Name)
	}
	h.Lateral("restore", slices.MaxFunc(flushes, func(a, b restorePoint) int { return a.Time.Compare(b.Time) }).Name, "--replace")
}

// deleteSetAside deletes the backup directories that hosts keep until an operator removes them.
func (s *soak) deleteSetAside(h *host) {
	h.Lateral("ready", "--wait", "60s")
	h = s.otherCopy(h) // a light host lists no restore points, and --delete applies to all hosts
	for _, p := range s.restorePoints(h) {
		if slices.Contains([]string{"before-join", "outdated", "damaged", "unused"}, p.Kind) {
			h.Lateral("restore", p.Name, "--delete", "--yes")
		}
	}
}

func (s *soak) undoFlush(h *host) {
	s.do(h, catalogueDB, "FLUSHDB")
	s.restoreLastFlush(h)
	s.checkCatalogue()
}

func (s *soak) restoreCatalogue(h *host) {
	h.Lateral("backup", "/root/dump.rdb")
	s.do(h, catalogueDB, "MSET", "list", "a mistake", "stray", "another one")
	h.Type(fmt.Sprintf("lateral restore /root/dump.rdb --db %d && rm /root/dump.rdb", catalogueDB))
	s.checkCatalogue()
}

// rewind pauses the applications while the data is destroyed and restored. They then continue
// unchanged, so every checker verifies the restored data.
func (s *soak) rewind(loseAndRestore func()) {
	s.traffic.hold(func() {
		s.drainJobs()
		s.eventually(func() error { // let these keys expire, because restoring one would repeat its notification
			if notes := s.do(s.primary, mainDB, "KEYS", "note-*").([]any); len(notes) > 0 {
				return fmt.Errorf("%v have not expired", notes)
			}
			return nil
		})
		loseAndRestore()
	})
}

func (s *soak) undoFlushAll(h *host) {
	s.rewind(func() {
		s.do(s.anyOf(s.withRole(full, light)), mainDB, "FLUSHALL")
		s.restoreLastFlush(h)
	})
}

func (s *soak) restoreAll(h *host) {
	s.rewind(func() {
		h.Lateral("backup", "/root/dump.rdb")
		s.do(h, mainDB, "MSET", "counter", "a mistake", "queue", "another one")
		s.do(h, catalogueDB, "DEL", "hash")
		h.Type("lateral restore /root/dump.rdb --settings --yes && rm /root/dump.rdb")
	})
}

// importRedis copies a running Redis into a database that nothing else uses.
func (s *soak) importRedis(h *host) {
	server := h.Start("redis-server", "--port", "6380", "--bind", "127.0.0.1", "--save", "", "--repl-diskless-sync-delay", "0", "--dir", s.T.TempDir())
	defer server.Kill()
	server.WaitLine("Ready to accept", lab.MaxWait)
	value := fmt.Sprint("of-step-", s.tally.steps)
	h.Run("redis-cli", "-p", "6380", "-n", fmt.Sprint(importDB), "SET", "moved", value)
	h.Lateral("import", "redis://127.0.0.1:6380", "--once", "--merge", "--yes")
	if got := s.do(h, importDB, "GET", "moved"); got != value {
		s.T.Fatalf("the import has brought %v, want %s", got, value)
	}
}

// retire removes a host with lateral leave and joins it again. Its applications are stopped in
// between.
func (s *soak) retire(h *host) {
	s.excuse(h)
	h.life.ends()
	h.leaving.Store(true)
	h.Lateral("leave")
	s.awaitProgress()
	h.stopClients()
	h.leaving.Store(false)
	s.awaitDeparture(h)
	s.add(h, s.otherCopy(h))
}

// awaitDeparture waits until the other hosts report a healthy cluster without h.
func (s *soak) awaitDeparture(h *host) {
	s.awaitStatus(s.others(h), func(st web.ClusterStatus) error {
		if !st.Healthy || len(st.Hosts) != len(s.hosts)-1 {
			return fmt.Errorf("%s is gone, and it has %v and %+v", h.Name, listings(st), st.Problems)
		}
		return nil
	})
}

// add joins a host, and only then starts its applications.
func (s *soak) add(h, inviter *host) {
	s.repair()
	s.join(h, inviter)
	if h.role != witness {
		s.startClients(h)
	}
	s.awaitReturn()
	s.deleteSetAside(h)
}

func (s *soak) replace(h *host) {
	s.powerOff(h)
	s.checkSurvivors(h)
	h.stopClients() // only now have its workers reported their interrupted fetches
	survivor := s.otherCopy(h)
	survivor.Lateral("remove", "--keep-secret", h.Name)
	s.awaitDeparture(h)
	s.reinstall(h)
	s.add(h, survivor)
}

// reinstall erases a powered-off machine, boots it and installs the package.
func (s *soak) reinstall(h *host) {
	h.EraseDisk()
	h.PowerOn()
	s.install(h)
	h.limitMemory()
}

// takeOver powers off two of the three voting hosts, and rebuilds the cluster from the survivor with lateral takeover.
func (s *soak) takeOver(survivor *host) {
	s.excuse(s.hosts...)
	lost := slices.DeleteFunc(s.withRole(full, witness), func(h *host) bool { return h == survivor })
	for _, h := range lost {
		h.CableOut() // disconnect both first, or the remaining two voters would fail over
	}
	for _, h := range lost {
		s.powerOff(h)
	}
	survivor.AwaitOutput("status", 1, "lateral takeover")
	for _, h := range lost {
		h.stopClients()
	}
	s.repair()
	survivor.Lateral("takeover", "--force", "--yes")
	for _, h := range lost {
		survivor.Lateral("remove", "--keep-secret", h.Name)
	}
	s.awaitReturn()
	for _, h := range lost {
		s.excuse(h)
		s.reinstall(h)
		s.add(h, survivor)
	}
}
