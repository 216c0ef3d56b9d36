// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

// The disks in this file are real files in a temporary directory, because bbolt maps them into
// memory. To simulate a kill, the node's directory is renamed at that instant, and the next
// incarnation starts from the renamed directory.

// diskConfig is baseConfig plus a disk cache for the regions Rep and Top. Rep writes every put to
// the disk, and Top only the elements that do not fit in memory.
var diskConfig = sync.OnceValues(func() (*ccf.Config, error) {
	const disk = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache"
	text := strings.NewReplacer("Rep=LTCP", "Rep=DC,LTCP", "Top=LTCP", "Top=DC,LTCP").Replace(ccfText) +
		"jcs.region.Rep.cacheattributes.DiskUsagePatternName=UPDATE\n" +
		"jcs.auxiliary.DC=" + disk + "Factory\njcs.auxiliary.DC.attributes=" + disk + "Attributes\njcs.auxiliary.DC.attributes.DiskPath=/\n"
	return ccf.Parse(ccf.Source{Name: "sim.ccf", Data: []byte(text)})
})

// disks generates a plan in which nodes with disks terminate, and return either soon or after
// tombstones have been purged. In some plans all nodes terminate, one after the other.
func (m *maker) disks() {
	region, keys := "Rep", fewKeys
	if m.chance(30) {
		region, keys = "Top", moreKeys
	}
	m.p.Set.Regions = []string{region}
	m.p.Set.Member = m.between(6*time.Second, 12*time.Second).Round(time.Second)
	for _, n := range m.Perm(m.p.Nodes)[:1+m.IntN(m.p.Nodes)] {
		m.p.Steps = slices.Insert(m.p.Steps, 0, Step{Verb: "disk", Args: []string{fmt.Sprint(n + 1)}})
	}
	m.writes(region, 10+m.IntN(20), keys)
	m.faults(m.IntN(4), false)
	for range m.IntN(3) {
		m.away(m.time(), m.node())
	}
	if m.chance(50) {
		m.allEnd()
	}
	began := m.span
	m.span += m.between(0, 20*time.Second)
	for range 5 + m.IntN(20) { // write while nodes are down, and after they return
		m.write(m.between(began, m.span), m.node(), region, keys[m.IntN(len(keys))])
	}
	for range 3 {
		m.add(m.between(began, m.span), "look")
	}
}

// away adds steps that terminate node n and restart it later, sometimes with a wiped disk.
func (m *maker) away(at time.Duration, n int) {
	m.add(at, []string{"crash", "exit", "stop", "stop"}[m.IntN(4)], n)
	back := at + m.between(50*time.Millisecond, 3*time.Second)
	if m.chance(50) {
		back += m.between(0, 40*time.Second)
	}
	if m.chance(15) {
		m.add(back-time.Millisecond, "wipe", n)
	}
	m.add(back, "start", n)
}

// allEnd adds steps that terminate all nodes in a random order, and restart them in another random
// order.
func (m *maker) allEnd() {
	at := m.span
	for _, n := range m.Perm(m.p.Nodes) {
		m.add(at, []string{"crash", "exit", "stop", "stop", "stop", "stop", "stop", "stop"}[m.IntN(8)], n+1)
		at += m.between(500*time.Millisecond, 4*time.Second)
		if m.chance(10) {
			at += 30 * time.Second // until those that were killed are forgotten
		}
	}
	for _, n := range m.Perm(m.p.Nodes) {
		m.add(at, "start", n+1)
		at += m.between(0, 4*time.Second)
	}
	m.span = at
}

// addDisk gives a host a folder for its node's files.
func (c *cluster) addDisk(n int) (err error) {
	if c.dir == "" {
		c.dir, err = os.MkdirTemp("", "lateral-sim-")
	}
	c.hosts[n].files = filepath.Join(c.dir, fmt.Sprint("h", n))
	return err
}

// withDisk gives the configuration of a node the folder of its host.
func withDisk(cfg *ccf.Config, files string) {
	for i := range cfg.Auxiliaries {
		if d := cfg.Auxiliaries[i].Disk; d != nil {
			own := *d
			own.Path = files
			cfg.Auxiliaries[i].Disk = &own
		}
	}
}

// A diskExpectation lists the elements of a region that a host's disk must contain when the next
// incarnation starts.
type diskExpectation struct {
	life   *incarnation
	region string
	held   []cache.Element
}

// leaveDisk records what the disk must contain at the next start, just before the host's node
// terminates. If the node is killed, leaveDisk also renames its directory.
func (c *cluster) leaveDisk(h *host, l *incarnation, how string) {
	h.kept = nil
	if h.files == "" {
		return
	}
	for _, r := range c.p.Set.Regions {
		if c.knowsItIsLast(l, how) && (how == "stop" || r == "Rep") {
			h.kept = append(h.kept, diskExpectation{l, r, c.settled(l, r)})
		}
	}
	if how == "stop" {
		return
	}
	files := filepath.Join(c.dir, fmt.Sprintf("h%d-after-%d", l.host, l.number))
	if err := os.Rename(h.files, files); err != nil {
		c.reportViolation("the files of %s: %v", l, err)
	}
	h.files = files
}

// settled is what a node holds of a region and has had the time to write to its disk.
func (c *cluster) settled(l *incarnation, region string) (out []cache.Element) {
	for _, e := range c.listed(l, region) {
		c.mu.Lock()
		busy := slices.ContainsFunc(c.ops, func(o *Op) bool {
			return o.region() == region && covers(o.key(), cache.KeyText(e.Key)) && (o.ret == 0 || o.ret > c.now()-100*time.Millisecond)
		})
		c.mu.Unlock()
		if !busy {
			out = append(out, e)
		}
	}
	return out
}

// knowsItIsLast reports whether l must know that it is the last node of its cluster. That is so if
// every other node has announced its shutdown, or has been unresponsive for long enough to be
// forgotten. The node saves this knowledge on its disk within a second, or when it stops.
func (c *cluster) knowsItIsLast(l *incarnation, how string) bool {
	slack := 2*c.p.delay() + 100*time.Millisecond
	if how != "stop" {
		slack += 1500 * time.Millisecond
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(c.lives, func(o *incarnation) bool {
		switch {
		case o == l:
			return false
		case o.ended == 0 || o.left == 0:
			return true
		case o.ended+c.p.Set.Member+c.p.Set.LinkTimeout+10*time.Second < c.now():
			return false
		}
		return o.how != "stop" || o.left+slack > c.now() || c.p.troubled(o.ended, c.now()) ||
			l.began < o.ended && !c.hadMet(o, l, o.ended)
	})
}

// troubled reports whether anything happened to the network between two times.
func (p *Plan) troubled(from, to time.Duration) bool {
	for a := range p.Nodes {
		for b := range a {
			if p.cut(a+1, b+1, from, to) {
				return true
			}
		}
	}
	return false
}

// onDisk reports whether a node has a disk.
func (p *Plan) onDisk(n int) bool {
	return slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Verb == "disk" && s.node(0) == n })
}

// tiers returns the elements of a region that a node holds in memory, and the elements that are
// only on its disk.
func (c *cluster) tiers(l *incarnation, region string) (memory, disk []cache.Element) {
	all := c.listed(l, region)
	if region != "Top" || !c.p.onDisk(l.host) {
		return all, nil
	}
	for _, e := range all {
		rep, err := l.node.Do(c.ctx(), cache.Command{Op: cache.Get, Origin: cache.LocalOnly, Region: region, Key: e.Key})
		if err == nil && !rep.Found {
			disk = append(disk, e)
		} else {
			memory = append(memory, e)
		}
	}
	return memory, disk
}

// doubted reports whether a node may legitimately have dropped a value that it restored from disk.
// That is so if another node removed anything in the region at about or after the time the disk's
// writer terminated, since the cluster may have forgotten which keys were removed.
func (c *cluster) doubted(region string, value cache.Stamp) bool {
	return slices.ContainsFunc(c.lives, func(l *incarnation) bool {
		return l.restored != nil && value.UnixMilli() <= c.began.Add(l.restored.left).UnixMilli() && slices.ContainsFunc(c.ops, func(o *Op) bool {
			return o.region() == region && o.removes() && o.life != l.restored && (o.ret == 0 || o.ret > l.restored.ended-2*time.Second)
		})
	})
}

// byDisk reports whether a value older than the removal can only have come from a disk, because
// every node that ran during the removal had been linked with the removing node.
func (c *cluster) byDisk(removal *Op) bool {
	return len(c.p.Steps) > 0 && c.dir != "" && !slices.ContainsFunc(c.lives, func(l *incarnation) bool {
		return l != removal.life && l.began <= removal.ret && (l.ended == 0 || l.lost(removal.call)) && !c.hadMet(l, removal.life, removal.call)
	})
}

// checkRestored checks that a restarted node has the elements that it held as the last node of its
// cluster. The check is skipped if another node has run meanwhile, and so could have removed them.
func (c *cluster) checkRestored(l *incarnation, was []diskExpectation) {
	for _, k := range was {
		l.restored = k.life
		if c.othersSince(k.life, l) {
			continue
		}
		now := map[string]cache.Stamp{}
		for _, e := range c.listed(l, k.region) {
			now[e.Key] = e.Stamp
		}
		for _, e := range k.held {
			if s, ok := now[e.Key]; !ok || s.Before(e.Stamp) {
				c.reportViolation("disk: %s has %s of %s at %s; %s was the last of its cluster and had it at %s", l, cache.KeyText(e.Key), k.region, s, k.life, e.Stamp)
			}
		}
	}
}

// othersSince reports whether any node other than before and after may have run since before
// terminated.
func (c *cluster) othersSince(before, after *incarnation) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.lives, func(o *incarnation) bool {
		return o != before && o != after && (o.ended == 0 || o.lost(before.ended))
	})
}
