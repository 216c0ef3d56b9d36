// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// builtinDiskName is the name of the built-in disk tier, which needs only a DiskPath and no factory
// class.
const builtinDiskName = "DC"

// findBuiltinDisk determines whether the files configure the built-in disk tier, and sets diskLine
// and diskAll if they do. They do if they set its DiskPath without naming a factory class.
//
// For JCS, an auxiliary without a class is undefined. A file keeps that meaning if it looks as if
// it was written for JCS: it has no Mode, and it either lists the tier in a region or uses JCS
// classes.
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

// isListed reports whether any region, or jcs.default, lists the named auxiliary.
func (r *reader) isListed(name string) bool {
	for i, e := range r.files.entries {
		isList := r.paths[i].part == partDefault || r.paths[i].part == partRegion
		if isList && slices.Contains(splitList(e.value), name) {
			return true
		}
	}
	return false
}

// withBuiltinDisk adds the built-in disk tier to a region's auxiliaries if no region lists the tier
// explicitly. It applies to jcs.default and to regions without a list of their own, except ordered and
// exact regions, which cannot have a disk tier.
func (r *reader) withBuiltinDisk(prefix string, b *block, auxiliaries []string) []string {
	ownList := prefix != "jcs.default" && r.files.has(prefix)
	if mode := b.text(scopeCache, "Mode"); !r.diskAll || ownList || mode == ModeOrdered || mode == ModeExact {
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
	if _, used := r.usedAuxiliaries()[builtinDiskName]; !used {
		r.report(Note, r.diskLine, "no region uses the disk tier", "only cache regions have one", tierChoices)
	}
	r.c.blocks = append(r.c.blocks, b)
	r.c.Auxiliaries = append(r.c.Auxiliaries, Auxiliary{Name: builtinDiskName, Kind: cache.Disk, Generation: r.gen.String(),
		Factory: r.gen.root() + "auxiliary.disk.indexed.IndexedDiskCacheFactory", Where: b.pos, Disk: d})
}

// readUnusedDisk adds a disk tier that no region uses to the Config, because its directory may still hold
// the keys of a database. Its lines have no other effect, so they get no findings.
func (r *reader) readUnusedDisk(name string, e entry) {
	if m := findFactory(genOf(javaTrim(e.value))); m == nil || !m.isSupportedDisk() {
		return
	}
	fs, blocks := r.fs, r.c.blocks
	r.fs = &findings{}
	r.readAuxiliary(name, e)
	r.fs, r.c.blocks = fs, blocks
}

// isSupportedDisk reports whether the factory creates a kind of disk cache that Lateral supports:
// indexed or block.
func (m *factory) isSupportedDisk() bool {
	return m.kind == cache.Disk && (slices.Contains(m.scopes, scopeIndexed) || slices.Contains(m.scopes, scopeBlock))
}

// readDisk builds a Disk from its attributes and validates them.
func (r *reader) readDisk(b *block) *Disk {
	const s = scopeDisk
	// own is the scope of the keys specific to this kind of disk: scopeIndexed or scopeBlock.
	own := b.scopes[1]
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
		say(Warning, "MaxPurgatorySize", fmt.Sprint(d.MaxPurgatorySize), "the write queue needs at least one slot, so 1 is used", "write 5000, JCS's default")
		d.MaxPurgatorySize = 1
		b.adjust(s, "MaxPurgatorySize", int64(1))
	}
	if d.MaxElements == 0 {
		say(Warning, "DiskPath", "MaxKeySize=0", "nothing is kept on disk", "write the maximum number of elements, or -1 to limit only by MaxDiskBytes")
	}
	// With DiskLimitType=SIZE, MaxKeySize is a size in kB rather than a number of elements.
	if b.text(s, "DiskLimitTypeName") == "SIZE" && d.MaxElements >= 0 {
		kB := int64(d.MaxElements) << 10
		if d.MaxBytes == 0 || kB < d.MaxBytes {
			d.MaxBytes = kB
		}
		d.MaxElements = -1
	}
	return d
}
