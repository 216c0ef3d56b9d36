// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// A largeRun is the circumstances of large commands. Its methods hold them to docs/reference/limits.md.
type largeRun struct {
	policy       string
	mib, clients int
	bound        string // the kind of a bound of the same size as maxmemory, or ""
}

func (r largeRun) String() string {
	return fmt.Sprintf("%s,%dMiB,clients=%d,%s", r.policy, r.mib, r.clients, cmp.Or(r.bound, "unbounded"))
}

func (r largeRun) evicts() bool { return r.policy != "noeviction" }

var (
	storesData = regexp.MustCompile(` own | strings\.\.\.|^(COPY|SORT|GETSET|APPEND) `)
	// alwaysFits matches the usual ways to clear a cache, and the reads that send their replies in parts.
	alwaysFits  = regexp.MustCompile(`^(KEYS|DEL|UNLINK|EVAL (scan|keys)Script|LTRIM|XTRIM|ZREMRANGEBYRANK|GET|HGETALL|SMEMBERS|LRANGE) `)
	isFull      = regexp.MustCompile(`OOM command not allowed`)
	namesRemedy = regexp.MustCompile(`OOM .*(raise maxmemory|use SCAN)`)
)

// breaches describes each promise that an outcome breaks. The manual promises no time.
func (r largeRun) breaches(c largeCase, o largeOutcome) (all []string) {
	if o.refusal != nil && !r.mayRefuse(c, o.refusal.Error()) {
		all = append(all, fmt.Sprint("refused: ", o.refusal))
	}
	// As in Redis, others get BUSY once a script has run for some seconds, which depends on the machine.
	unserved := o.otherRefusal != nil && !strings.Contains(o.otherRefusal.Error(), "BUSY")
	if unserved && r.evicts() {
		all = append(all, fmt.Sprint("another client is not served: ", o.otherRefusal))
	}
	if most := r.mostEvicted(o); o.evicted > most {
		all = append(all, fmt.Sprintf("evicts %.1f %% of the keys, want at most %.1f", o.evicted, most))
	}
	if o.peak > r.mostMiB() {
		all = append(all, fmt.Sprintf("takes %.0f MiB, want at most %.0f", o.peak, r.mostMiB()))
	}
	return all
}

// mayRefuse holds for a write that needs memory where no key may be evicted, and for what does not fit under a bound.
func (r largeRun) mayRefuse(c largeCase, refusal string) bool {
	if isFull.MatchString(refusal) {
		return !r.evicts() && storesData.MatchString(c.request)
	}
	if strings.HasPrefix(refusal, "BUSY") { // the script of another sender has run for some seconds
		return r.clients > 1
	}
	if r.bound == "ulimit" && strings.HasSuffix(c.request, "...") { // a long request needs one hole of its size
		return namesRemedy.MatchString(refusal)
	}
	mustFit := r.bound == "" || (r.clients == 1 && alwaysFits.MatchString(c.request))
	return !mustFit && namesRemedy.MatchString(refusal)
}

// mostEvicted is in percent of the keys.
func (r largeRun) mostEvicted(o largeOutcome) float64 {
	switch {
	case !r.evicts():
		return 0
	case o.stored == 0:
		return 0.5 // the other client's writes evict a step, as does the end of the filling
	}
	return 2*o.stored + 1
}

func (r largeRun) mostMiB() float64 {
	if r.bound != "" {
		return float64(r.mib)
	}
	return float64(3*r.mib + 256)
}
