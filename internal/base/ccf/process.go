// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"errors"
	"strings"
)

// MinMemory is the smallest memory limit with which a node works.
const MinMemory = 32 << 20

// processPrefix begins the keys that apply to the whole process. JCS reads no key outside its own prefixes.
const processPrefix = "lateral"

// maxMemoryHint is the advice for a MaxMemory key that is misplaced or misspelled.
const maxMemoryHint = "write lateral.MaxMemory, which limits the whole process"

var processKeys = []*key{
	mine(scopeProcess, "MaxMemory", tSize, "",
		"Memory limit of the process, at least 32M; 0 means no limit. By default, a service derives the limit from its cgroup, its rlimits or the RAM.").
		shown("512M").least(MinMemory).orZero(),
}

// ParseMemory reads a memory limit as lateral.MaxMemory takes it: 0, or a size of at least MinMemory.
// K, M, G and T are powers of 1024, and may be followed by i and B.
func ParseMemory(text string) (bytes int64, err error) {
	n, bad := readSize(must(scopeProcess, "MaxMemory"), strings.TrimSpace(text))
	if bad != nil {
		return 0, errors.New(bad.saw + ": " + bad.do)
	}
	return n.(int64), nil
}

// processPath classifies lateral.MaxMemory, in any letter case. It returns false for other keys
// with that prefix, which may define variables.
func processPath(key string) (_ keyPath, ok bool) {
	prefix, attr, _ := strings.Cut(key, ".")
	return keyPath{part: partProcess, prefix: processPrefix, attr: attr}, strings.EqualFold(prefix, processPrefix) && isMaxMemory(attr)
}

func isMaxMemory(name string) bool { return strings.EqualFold(name, "MaxMemory") }

// resemblesMaxMemory reports whether an unknown key is lateral.MaxMemory with another prefix or a typing error.
func resemblesMaxMemory(key string) bool {
	name := strings.ToLower(key[strings.LastIndexByte(key, '.')+1:])
	return len(name) < 20 && distance(name, "maxmemory") <= 2
}

func (r *reader) readProcess() {
	lines := r.groups[processPrefix]
	if lines == nil {
		return
	}
	b := &block{prefix: processPrefix, gen: r.gen, native: true, scopes: []scope{scopeProcess}, set: map[*key]setting{}}
	r.fill(b, lines)
	r.c.blocks = append(r.c.blocks, b)
	if st, ok := b.get(must(scopeProcess, "MaxMemory")); ok {
		r.c.MaxMemory = new(st.v.(int64))
	}
}
