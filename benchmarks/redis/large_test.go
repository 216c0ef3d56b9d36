// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/lab"
)

// A largeRun sends cases to one pair of full hosts, which they share because filling takes longer than most cases.
type largeRun struct {
	policy       string
	mib, clients int
	usual        string // a pattern for the cases that also run without LATERAL_EXHAUSTIVE
}

var largeRuns = []largeRun{
	{"noeviction", 128, 1, `^[^*]*$|[: ]\*|^(GETDEL|SREM|LTRIM)`}, // all but most with own*, each of which refills the hosts
	{"noeviction", 128, 8, `^DEL`},
	{"noeviction", 256, 8, `^(KEYS|GET src|HGETALL|LTRIM)`},
	{"volatile-lru", 256, 1, oneOfEachKind},
	{"volatile-lru", 256, 8, oneOfEachKind},
}

const oneOfEachKind = `^(SET own long$|GET |MGET src|SADD|GEOADD|ZREM |SUNIONSTORE|KEYS|DEL|MULTI DEL|EVAL scan)`

func (r largeRun) String() string {
	return fmt.Sprintf("%s,%dMiB,clients=%d", r.policy, r.mib, r.clients)
}

func (r largeRun) evicts() bool { return r.policy != "noeviction" }

// TestLargeCommands holds each case of the scenario "large" to docs/reference/limits.md and docs/guide/memory.md.
// The cases that break a promise are in knownFailures. The manual promises no time, so waits are only logged.
func TestLargeCommands(t *testing.T) {
	lab.Long(t)
	execute(t, &largeCheck{t: t})
}

// A largeCheck is the job of TestLargeCommands. It starts no other server, since it compares with the manual.
type largeCheck struct {
	bench
	t *testing.T
}

func (j *largeCheck) Flags(flags *flag.FlagSet) { j.productFlags(flags) }

func (j *largeCheck) Measure(r *harness.Run) error {
	if err := j.open(r); err != nil {
		return err
	}
	for _, run := range largeRuns {
		j.t.Run(run.String(), func(t *testing.T) { run.checkAll(t, &j.bench) })
	}
	return nil
}

func (r largeRun) start(t *testing.T, b *bench) *fullCache {
	f, err := b.startCache(b.lateral, r.mib, r.policy)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.close)
	if !r.evicts() && r.mib == knownFailuresMiB {
		// Twice a twentieth is just the room that such a host has to work in, so chance would decide many cases.
		f.size = r.mib << 20 / 16
	}
	return f
}

func (r largeRun) checkAll(t *testing.T, b *bench) {
	f := r.start(t, b)
	usual := regexp.MustCompile(r.usual)
	for _, c := range largeCases() {
		t.Run(c.String(), func(t *testing.T) {
			if !usual.MatchString(c.request) {
				if !r.evicts() && r.mib != knownFailuresMiB {
					t.Skipf("is judged at %d MiB", knownFailuresMiB)
				}
				lab.OnlyExhaustive(t, "takes seconds of CPU")
			}
			r.check(t, b, f, c)
		})
		if f.c.err != nil {
			t.Fatal("the other cases cannot run:", f.c.err)
		}
	}
}

// check repeats a known failure that has passed, on new hosts. The room of a full host varies by some MiB with its
// collector, so one success does not show that the failure is mended. An unexpected failure gets no second try.
func (r largeRun) check(t *testing.T, b *bench, f *fullCache, c largeCase) {
	const repeats = 2
	v := r.try(t, f, c)
	for range repeats {
		if len(v.absent) > 0 && len(v.unexpected) == 0 {
			v = r.try(t, r.start(t, b), c)
		}
	}
	for _, text := range v.known {
		t.Log(text)
	}
	for _, breach := range v.unexpected {
		t.Error(breach)
	}
	for _, reason := range v.absent {
		t.Errorf("does not fail as listed (%s): update knownFailures and the manual", reason)
	}
}

func (r largeRun) try(t *testing.T, f *fullCache, c largeCase) verdict {
	clients := r.clients
	if strings.Contains(c.request, "own*") {
		clients = min(clients, 3) // each has a copy of src, and those have to fit
	}
	o, err := f.measure(c, clients)
	if err != nil {
		t.Fatal(f.explain(err))
	}
	t.Logf("%d ms, another client waits %d ms, %.1f %% evicted, peak %.0f MiB", o.took.Milliseconds(), o.wait.Milliseconds(), o.evicted, o.peak)
	if c.group != "" && f.c.do("EXISTS src").Int() != 1 {
		t.Error("src is gone, although it has no TTL")
	}
	return compareWithKnown(r.breaches(c, o), knownFailuresOf(r.policy, c))
}

var (
	storesData  = regexp.MustCompile(` own | strings\.\.\.|^(COPY|SORT|GETSET|APPEND) `)
	lacksMemory = regexp.MustCompile(`^OOM |the command needs \d+ MiB to work in`)
	sentInParts = regexp.MustCompile(`^(GET|HGETALL|ZRANGE) `)
	runsAgain   = regexp.MustCompile(`^(EVAL|[SZG]\w+STORE )`)
)

// breaches describes each promise that an outcome breaks.
func (r largeRun) breaches(c largeCase, o largeOutcome) (all []string) {
	if o.refusal != nil && !r.mayRefuse(c, o.refusal) {
		all = append(all, fmt.Sprint("refused: ", o.refusal))
	}
	// As in Redis, others get BUSY once a script has run for some seconds, which depends on the machine.
	unserved := o.otherRefusal != nil && !strings.Contains(o.otherRefusal.Error(), "BUSY")
	if unserved && r.evicts() {
		all = append(all, fmt.Sprint("another client is not served: ", o.otherRefusal))
	}
	if most := r.mostEvicted(c); o.evicted > most {
		all = append(all, fmt.Sprintf("evicts %.1f %% of the keys, want at most %.0f", o.evicted, most))
	}
	if excess := 100 * (o.peak/float64(r.mib) - 1); excess > r.mostExcess() {
		all = append(all, fmt.Sprintf("passes maxmemory by %.0f %%", excess))
	}
	return all
}

// mayRefuse holds for writes that need memory where no key may be evicted. Reads and deletions have to go on.
func (r largeRun) mayRefuse(c largeCase, refusal error) bool {
	return !r.evicts() && storesData.MatchString(c.request) && lacksMemory.MatchString(refusal.Error())
}

// mostEvicted is in percent of the keys. For most commands the manual gives no bound.
func (r largeRun) mostEvicted(c largeCase) float64 {
	switch {
	case !r.evicts():
		return 0
	case r.clients == 1 && sentInParts.MatchString(c.request):
		return 5 // less than the reply would take; not 0, because the other client's writes may evict
	case r.clients == 1 && runsAgain.MatchString(c.request):
		return 50
	}
	return 100
}

// mostExcess is the percent by which a process may pass maxmemory: the manual's "few percent" for small limits.
func (r largeRun) mostExcess() float64 {
	if r.mib < 256 {
		return 5
	}
	return 0
}
