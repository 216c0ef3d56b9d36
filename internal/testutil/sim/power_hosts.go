// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/ccf"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

const (
	stateDir = "/state"
	never    = time.Duration(math.MaxInt64)
	// cureTime is how long the files may take to catch up after a disk has recovered.
	cureTime = 8 * time.Second
)

// powerRun is the state of a plan with persistent regions. cluster.mu guards the fields after
// disks.
type powerRun struct {
	random *rand.Rand // for the steps only
	disks  [MaxNodes + 1]*memfs.Disk

	sick    [MaxNodes + 1]period // per host, the last period in which its disk may have lagged
	lacking [MaxNodes + 1]bool   // the host has not started since its files were damaged or replaced
	// blind lists the periods in which a host may have taken incomplete files for the cluster's
	// data.
	blind    []period
	items    []*item
	views    []*dataView
	counters [MaxNodes + 1][]*change
}

type period struct{ from, to time.Duration }

func (p period) has(at time.Duration) bool { return p.from <= at && at < p.to }

// powerLife is what the persistence checkers know about an incarnation. cluster.mu guards it.
type powerLife struct {
	serves   time.Duration  // when it became ready; 0 before
	stranded time.Duration  // when it was partitioned; 0 if it was not
	stopping time.Duration  // when a clean stop began; 0 if it was not stopped
	kept     time.Duration  // its files have all that it held before this time; set at its end
	damaged  bool           // its files were damaged or replaced afterwards
	unsynced bool           // unsynced data may be lost, through a bad disk or a later power failure
	current  []*incarnation // the database's other in-sync replicas when it terminated
	warned   time.Duration  // when it last said that data may be missing
}

// outletWithDisk is how a node finds its simulated disk.
type outletWithDisk struct {
	*outlet
	fs vfs.FS
}

func (o outletWithDisk) FS() vfs.FS { return o.fs }

func (c *cluster) newDisks() {
	c.power.random = rand.New(rand.NewPCG(c.p.Seed, 0xd15c))
	for n := 1; n <= c.p.Nodes; n++ {
		c.setDisk(n, memfs.New())
	}
}

func (c *cluster) setDisk(n int, disk *memfs.Disk) {
	disk.SetDelay(c.p.Set.Sync)
	c.power.disks[n] = disk
	c.mu.Lock()
	defer c.mu.Unlock()
	c.power.lacking[n] = true
}

// powerStep carries out a step of a plan with persistent regions.
func (c *cluster) powerStep(s Step) error {
	c.note(s.String())
	switch s.Verb {
	case "start":
		return c.boot(s.node(0))
	case "misfire":
		c.misfire(s.node(0), s.time(1))
	case "stop":
		c.shutDown(s.node(0))
	case "exit", "crash":
		c.kill(s.node(0), s.Verb)
	case "strand":
		c.strand(s.node(0), s.time(1))
	case "sicken":
		c.sickenDisk(s.node(0), s.Args[1])
	case "cure":
		c.cureDisk(s.node(0))
	case "reboot":
		c.reboot(s.node(0))
	case "damage":
		c.harm(s.node(0))
		c.damage(c.power.disks[s.node(0)])
	case "erase":
		c.harm(s.node(0))
		c.setDisk(s.node(0), memfs.New())
	case "clone":
		c.harm(s.node(1))
		c.setDisk(s.node(1), c.power.disks[s.node(0)].Clone())
	default:
		return c.fault(s)
	}
	return nil
}

// note adds a line to the history.
func (c *cluster) note(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trace.add(text)
	c.ordered.calls = append(c.ordered.calls, &call{kind: note, request: text, began: c.now(), ended: c.now()})
}

// livesOf waits until all incarnations of host n have shut down, and returns them.
func (c *cluster) livesOf(n int) []*incarnation {
	c.mu.Lock()
	lives := slices.DeleteFunc(slices.Clone(c.lives), func(l *incarnation) bool { return l.host != n })
	c.mu.Unlock()
	for _, l := range lives {
		<-l.gone
	}
	return lives
}

func (c *cluster) boot(n int) error {
	c.livesOf(n)
	c.mu.Lock()
	if founder := c.now() < time.Second; !founder && (c.power.lacking[n] || n == c.p.Set.Bystander) {
		c.power.blind = append(c.power.blind, period{c.now(), never})
	}
	c.power.lacking[n] = false
	c.mu.Unlock()
	if err := c.start(n); err != nil {
		return err
	}
	return c.acceptDamage(n)
}

// acceptDamage simulates the operator of a single host, who takes over if the host waits because
// its files were damaged. In a cluster, the other hosts must replace those files.
func (c *cluster) acceptDamage(n int) error {
	l := c.at(n)
	if c.p.Nodes > 1 || l == nil || l.replicator() == nil || !l.replicator().IsDamaged() {
		return nil
	}
	if !slices.ContainsFunc(c.lives, func(earlier *incarnation) bool { return earlier.power.damaged }) {
		return errors.New("the host reports damage, but its files are intact")
	}
	_, err := l.node.Takeover(c.ctx(), true)
	return err
}

// invite adds an invitation to the configuration of a database host that starts after the founders.
// With an empty disk and no invitation, the host could not know of a cluster that is down or
// unreachable.
func (c *cluster) invite(config *ccf.Config, n int) {
	returns := c.p.has("KeptOrd") && c.now() > 3*time.Second
	joins := c.p.has("OrdA") && c.now() > loadTime && len(c.livesOf(n)) == 0
	if !returns && !joins {
		return
	}
	endpoint := config.Auxiliaries[0].Lateral
	for other := 1; other <= c.p.Nodes; other++ {
		if other != n {
			endpoint.InvitedBy = append(endpoint.InvitedBy, fmt.Sprint(c.hosts[other].addr, ":", endpoint.TcpListenerPort))
		}
	}
}

// misfire starts a node, and cuts its power after the given time, or right after the start if that
// comes first.
func (c *cluster) misfire(n int, after time.Duration) {
	if lives := c.livesOf(n); len(lives) > 0 {
		c.mu.Lock()
		lives[len(lives)-1].power.unsynced = true
		c.mu.Unlock()
	}
	random, disk := rand.New(rand.NewPCG(c.power.random.Uint64(), 0)), c.power.disks[n]
	failure := time.AfterFunc(after+time.Microsecond, func() { disk.PowerFail(random) })
	err := c.start(n)
	failed := !failure.Stop()
	if err != nil && !failed {
		c.reportViolation("start %d: %v", n, err)
	}
	c.kill(n, "crash")
}

// shutDown stops a node as the service does, and does not wait for that.
func (c *cluster) shutDown(n int) {
	l := c.at(n)
	if l == nil || l.leaving.Swap(true) {
		return
	}
	c.mu.Lock()
	l.power.stopping = c.now()
	c.mu.Unlock()
	c.working.Go(func() {
		node.OfNode(l.node).AwaitSuccessors(c.ctx())
		l.stopRESP()
		c.recordDurableState(l)
		c.end(n, "stop")
	})
}

// reboot empties the page cache of a host, as soon as its node has ended.
func (c *cluster) reboot(n int) {
	c.livesOf(n)
	c.power.disks[n].Reboot()
}

func (c *cluster) kill(n int, how string) {
	l := c.at(n)
	if l == nil || l.leaving.Swap(true) {
		return
	}
	c.recordDurableState(l)
	if how == "crash" {
		c.power.disks[n].PowerFail(c.power.random)
	} else {
		c.power.disks[n].Kill()
	}
	c.end(n, how)
}

// recordDurableState records what l's files are guaranteed to contain if l terminates now.
func (c *cluster) recordDurableState(l *incarnation) {
	var current []*incarnation
	unsynced := persist.MaxBehind
	if c.p.has("KeptOrd") {
		current = c.otherCurrent(l)
		if l.mustSyncBeforeAck() {
			unsynced = 0
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l.power.current = current
	l.power.kept = c.now() - unsynced
	if sick := c.power.sick[l.host]; sick.has(c.now()) {
		l.power.kept, l.power.unsynced = sick.from-persist.MaxBehind, true
	}
	if l.power.stranded != 0 {
		l.power.kept = min(l.power.kept, l.power.stranded-spreadTime)
	}
	// With the default setting, neither a power failure nor a bad disk may lose a write of a database.
	if c.p.has("KeptOrd") && c.p.Set.Always {
		l.power.kept = never
	}
}

func (c *cluster) strand(n int, lasts time.Duration) {
	l := c.at(n)
	if l == nil {
		return
	}
	c.mu.Lock()
	l.power.stranded = c.now()
	c.mu.Unlock()
	c.blockHost(n, true)
	time.Sleep(lasts)
	c.kill(n, "crash")
	c.blockHost(n, false)
}

func (c *cluster) sickenDisk(n int, how string) {
	disk := c.power.disks[n]
	c.mu.Lock()
	sick := &c.power.sick[n]
	if !sick.has(c.now()) {
		sick.from = c.now()
	}
	sick.to = never
	c.mu.Unlock()
	switch how {
	case "slow":
		disk.SetDelay(1500 * time.Millisecond)
	case "full":
		disk.SetCapacity(disk.Used() + 1 + c.power.random.Int64N(2000))
	case "thin":
		disk.SetSyncFailure(syscall.ENOSPC)
	default:
		disk.SetFailure(syscall.EIO)
	}
}

func (c *cluster) cureDisk(n int) {
	disk := c.power.disks[n]
	disk.SetDelay(c.p.Set.Sync)
	disk.SetCapacity(0)
	disk.SetFailure(nil)
	disk.SetSyncFailure(nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.power.sick[n].to = c.now() + cureTime
}

// harm records that the files of host n are about to be damaged or replaced. It waits until the
// host's node has shut down.
func (c *cluster) harm(n int) {
	lives := c.livesOf(n)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.power.lacking[n] = true
	for _, l := range lives {
		l.power.damaged = true
	}
}

// dataFiles returns the sizes of the logs and snapshots that are in use, by their paths.
func dataFiles(disk *memfs.Disk) map[string]int64 {
	files := disk.Files()
	maps.DeleteFunc(files, func(path string, size int64) bool { return size == 0 || strings.Contains(path, "/damaged-") })
	return files
}

// damage inverts one random byte in one of the disk's data files.
func (c *cluster) damage(disk *memfs.Disk) {
	files := dataFiles(disk)
	if len(files) == 0 {
		return
	}
	path := slices.Sorted(maps.Keys(files))[c.power.random.IntN(len(files))]
	offset := c.power.random.Int64N(files[path])
	c.note(fmt.Sprintf("byte %d of %d in %s", offset, files[path], path))
	disk.Corrupt(path, offset)
}
