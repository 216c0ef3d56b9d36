// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
	"strings"

	"lateral/cache"
)

// builtinDiskName is the disk tier that needs no class, only its DiskPath.
const builtinDiskName = "DC"

// findBuiltinDisk decides whether the files have the built-in disk tier. In a file of JCS, a list
// that names an auxiliary without a class keeps JCS's meaning.
func (r *reader) findBuiltinDisk() {
	const head = "jcs.auxiliary." + builtinDiskName
	l := r.groups[head+".attributes"]
	if l == nil || l.class != nil || r.files.has(head) {
		return
	}
	at := slices.IndexFunc(l.lines, func(e entry) bool { return strings.EqualFold(classifyKey(e.key).attr, "DiskPath") })
	listed, classes := r.isListed(builtinDiskName), false
	for _, e := range r.files.entries {
		g, _ := genOf(javaTrim(e.value))
		classes = classes || g != 0
	}
	if at >= 0 && (r.anyMode || (!listed && !classes)) {
		r.diskLine, r.diskAll = l.lines[at], !listed
	}
}

// isListed reports whether the list of a region names an auxiliary.
func (r *reader) isListed(name string) bool {
	for i, e := range r.files.entries {
		isList := r.paths[i].part == partDefault || r.paths[i].part == partRegion
		if isList && slices.Contains(splitList(e.value), name) {
			return true
		}
	}
	return false
}

// withBuiltinDisk adds the built-in disk tier to jcs.default and to the regions that have its list.
// An exact region can have no tier.
func (r *reader) withBuiltinDisk(prefix string, b *block, auxiliaries []string) []string {
	ownList := prefix != "jcs.default" && r.files.has(prefix)
	if !r.diskAll || ownList || b.text(scopeCache, "Mode") == ModeExact {
		return auxiliaries
	}
	return append([]string{builtinDiskName}, auxiliaries...)
}

// builtinDisk reads the attributes of the built-in disk tier. Only MaxDiskBytes bounds it by default.
func (r *reader) builtinDisk() {
	b := r.builtinBlock(builtinDiskName, r.diskLine.pos, scopeDisk, scopeIndexed)
	b.byDefault(scopeIndexed, "MaxKeySize", int64(-1))
	d := r.readDisk(b)
	if b.dropped {
		return
	}
	r.c.blocks = append(r.c.blocks, b)
	r.c.Auxiliaries = append(r.c.Auxiliaries, Auxiliary{Name: builtinDiskName, Kind: cache.Disk, Generation: r.gen.String(),
		Factory: r.gen.root() + "auxiliary.disk.indexed.IndexedDiskCacheFactory", Where: b.pos, Disk: d})
}

// isSupportedDisk reports whether a kind of disk cache is what the disk tier keeps.
func (m *factory) isSupportedDisk() bool {
	return m.kind == cache.Disk && (slices.Contains(m.scopes, scopeIndexed) || slices.Contains(m.scopes, scopeBlock))
}

// readDisk makes a Disk of its attributes and checks them.
func (r *reader) readDisk(b *block) *Disk {
	const s = scopeDisk
	own := b.scopes[1] // of the kind
	d := &Disk{Path: r.path(b, s, "DiskPath"), MaxElements: b.num(own, "MaxKeySize"), MaxBytes: valueOf[int64](b, s, "MaxDiskBytes"), MaxPurgatorySize: b.num(s, "MaxPurgatorySize"),
		ShutdownSpoolTimeLimit: b.time(s, "ShutdownSpoolTimeLimit"), OptimizeAtRemoveCount: -1, OptimizeOnShutdown: true, Restore: b.text(s, "Restore")}
	if own == scopeIndexed {
		d.OptimizeAtRemoveCount, d.OptimizeOnShutdown = b.num(own, "OptimizeAtRemoveCount"), b.bool(own, "OptimizeOnShutdown")
		d.ClearDiskOnStartup = b.bool(own, "ClearDiskOnStartup")
	}
	say := r.reporter(b, s)
	if d.Path == "" {
		say(Warning, "DiskPath", "missing", "its regions run without a disk", "add "+b.prefix+".DiskPath=/var/cache/lateral")
		b.dropped = true
	}
	if d.MaxPurgatorySize < 1 {
		say(Warning, "MaxPurgatorySize", fmt.Sprint(d.MaxPurgatorySize), "the write queue needs room; it counts as 1", "write 5000, JCS's default")
		d.MaxPurgatorySize = 1
		b.adjust(s, "MaxPurgatorySize", int64(1))
	}
	if d.MaxElements == 0 {
		say(Warning, "DiskPath", "MaxKeySize=0", "nothing is kept on disk", "write how many elements, or -1 for no limit but MaxDiskBytes")
	}
	if b.text(s, "DiskLimitTypeName") == "SIZE" && d.MaxElements >= 0 {
		kB := int64(d.MaxElements) << 10
		if d.MaxBytes == 0 || kB < d.MaxBytes {
			d.MaxBytes = kB
		}
		d.MaxElements = -1
	}
	return d
}
