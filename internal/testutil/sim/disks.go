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

	"lateral/cache"
	"lateral/ccf"
)

// Disks are real files in a temporary folder, as bbolt maps them into memory. A process
// that is killed leaves what it had written: its folder is renamed at that instant, and
// what the node does to its files while its goroutines end does not count.

// diskConfig is baseConfig with a disk below the regions whose values are replicated. Rep
// writes every put there, Top what memory has no room for.
var diskConfig = sync.OnceValues(func() (*ccf.Config, error) {
	const disk = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache"
	text := strings.NewReplacer("Rep=LTCP", "Rep=DC,LTCP", "Top=LTCP", "Top=DC,LTCP").Replace(ccfText) +
		"jcs.region.Rep.cacheattributes.DiskUsagePatternName=UPDATE\n" +
		"jcs.auxiliary.DC=" + disk + "Factory\njcs.auxiliary.DC.attributes=" + disk + "Attributes\njcs.auxiliary.DC.attributes.DiskPath=/\n"
	return ccf.Parse(ccf.Source{Name: "sim.ccf", Data: []byte(text)})
})

// disks draws nodes with disks that end, and come back soon or when removals are
// forgotten. In some plans the whole cluster ends, one node after the other.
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
	for range 5 + m.IntN(20) { // beside those that are away, and after they are back
		m.write(m.between(began, m.span), m.node(), region, keys[m.IntN(len(keys))])
	}
	for range 3 {
		m.add(m.between(began, m.span), "look")
	}
}

// away ends a node, which comes back later, perhaps without what was on its disk.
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

// allEnd ends all nodes in some order. They come back in another.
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

// kept is what the disk of a host has to have when the next life begins.
type kept struct {
	life   *life
	region string
	held   []cache.Element
}

// leaveDisk is called when the node of a host is about to end.
func (c *cluster) leaveDisk(h *host, l *life, how string) {
	h.kept = nil
	if h.files == "" {
		return
	}
	for _, r := range c.p.Set.Regions {
		if c.last(l, how) && (how == "stop" || r == "Rep") {
			h.kept = append(h.kept, kept{l, r, c.settled(l, r)})
		}
	}
	if how == "stop" {
		return
	}
	files := filepath.Join(c.dir, fmt.Sprintf("h%d-after-%d", l.host, l.number))
	if err := os.Rename(h.files, files); err != nil {
		c.breaks("the files of %s: %v", l, err)
	}
	h.files = files
}

// settled is what a node holds of a region and has had the time to write to its disk.
func (c *cluster) settled(l *life, region string) (out []cache.Element) {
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

// last reports whether a node is certain to know that it is the last of its cluster: all
// others have said goodbye to all, or are silent for so long that they are forgotten. What
// it knows is on its disk a second later, or when it stops.
func (c *cluster) last(l *life, how string) bool {
	slack := 2*c.p.delay() + 100*time.Millisecond
	if how != "stop" {
		slack += 1500 * time.Millisecond
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(c.lives, func(o *life) bool {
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

// tiers returns what a node holds of a region in memory, and what its disk has beside that.
func (c *cluster) tiers(l *life, region string) (memory, disk []cache.Element) {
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

// doubted reports whether a value that was found on a disk may have been dropped: another
// node has removed something of the region after the life that had left it, and may have
// forgotten what.
func (c *cluster) doubted(region string, value cache.Stamp) bool {
	return slices.ContainsFunc(c.lives, func(l *life) bool {
		return l.restored != nil && value.UnixMilli() <= c.began.Add(l.restored.left).UnixMilli() && slices.ContainsFunc(c.ops, func(o *Op) bool {
			return o.region() == region && o.removes() && o.life != l.restored && (o.ret == 0 || o.ret > l.restored.ended-2*time.Second)
		})
	})
}

// byDisk reports whether a value that is older than a removal can only be there because a
// disk had it: all nodes that ran at the time of the removal had met the remover.
func (c *cluster) byDisk(removal *Op) bool {
	return len(c.p.Steps) > 0 && c.dir != "" && !slices.ContainsFunc(c.lives, func(l *life) bool {
		return l != removal.life && l.began <= removal.ret && (l.ended == 0 || l.lost(removal.call)) && !c.hadMet(l, removal.life, removal.call)
	})
}

// checkRestored wants a node that was the last of its cluster to have again what it held,
// as soon as it is back, unless others have removed something meanwhile.
func (c *cluster) checkRestored(l *life, was []kept) {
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
				c.breaks("disk: %s has %s of %s at %s; %s was the last of its cluster and had it at %s", l, cache.KeyText(e.Key), k.region, s, k.life, e.Stamp)
			}
		}
	}
}

// othersSince reports whether any other node ran after a life had ended.
func (c *cluster) othersSince(before, after *life) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.lives, func(o *life) bool {
		return o != before && o != after && (o.ended == 0 || o.lost(before.ended))
	})
}
