// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A largeJob runs each command that can take or return much in a full cache, from the host that is not the primary,
// alone and from several clients at once. It fails if Lateral breaks a promise of the manual.
type largeJob struct {
	bench
	largeRun
	rows string
}

func (j *largeJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Count(flags, &j.mib, "maxmemory", 512, "in MiB")
	flags.Func("bound", "cgroup or ulimit: the system limits Lateral to maxmemory too", func(kind string) error {
		if kind != "cgroup" && kind != "ulimit" {
			return errors.New("write cgroup or ulimit")
		}
		j.bound = kind
		return nil
	})
	harness.Count(flags, &j.clients, "clients", 8, "that send each command at once, after one has sent it alone")
	flags.StringVar(&j.policy, "policy", "volatile-lru", "the maxmemory-policy")
	flags.StringVar(&j.rows, "rows", "", "a regular expression for the requests")
}

// A fullCache is a system whose memory is full of keys with a TTL.
type fullCache struct {
	*system
	c       *client
	size    int // of a large request or key
	written int // pages so far
	evicts  bool

	group   string // see largeCase
	members int    // of src
	dump    string
}

// startCache returns two empty hosts, which each measurement fills.
func (b *bench) startCache(p product, r largeRun) (*fullCache, error) {
	settings := []string{"--maxmemory", fmt.Sprint(r.mib, "mb"), "--maxmemory-policy", r.policy}
	s, err := b.start(p, layout{hosts: 2, settings: settings, bound: bound{r.bound, r.mib}})
	if err != nil {
		return nil, err
	}
	size := r.mib << 20 / 20
	if r.bound == "ulimit" { // a request of a twentieth would be refused unread
		size = r.mib << 20 / 25
	}
	return &fullCache{system: s, c: dial(s.hosts[0].addr), size: size, evicts: r.evicts()}, nil
}

func (f *fullCache) close() {
	f.c.close()
	f.stop()
}

// A largeOutcome is that of a large request.
type largeOutcome struct {
	refusal         error
	otherRefusal    error         // the first that another client has got meanwhile
	took, wait      time.Duration // wait is the longest of another client
	evicted, stored float64       // percent of the keys; stored counts as many of them as have its size
	peak            float64       // MiB
}

func (o largeOutcome) String() string {
	if o.refusal != nil {
		return fmt.Sprintf("%d, %.0f %%, %.0f: %.50v", o.took.Milliseconds(), o.evicted, o.peak, o.refusal)
	}
	return fmt.Sprintf("%d, %d, %.0f %%, %.0f", o.took.Milliseconds(), o.wait.Milliseconds(), o.evicted, o.peak)
}

func (j *largeJob) Measure(r *harness.Run) error {
	pattern, err := regexp.Compile(j.rows)
	if err != nil {
		return fmt.Errorf("-rows: %w", err)
	}
	if err := j.open(r); err != nil {
		return err
	}
	head := []string{"request"}
	var caches []*fullCache
	for _, p := range j.products() {
		f, err := j.startCache(p, j.largeRun)
		if err != nil {
			return err
		}
		defer f.close()
		caches = append(caches, f)
	}
	for _, clients := range j.clientCounts() {
		for _, p := range j.products() {
			head = append(head, fmt.Sprint(p.name, " × ", clients))
		}
	}
	fmt.Println("Each cell has the ms of the request, those of another client's longest wait, the keys evicted, and the peak in MiB.")
	harness.PrintHead(head...)
	var misses []error
	for _, c := range largeCases() {
		if !pattern.MatchString(c.request) {
			continue
		}
		missed, err := j.compare(caches, c)
		if err != nil {
			return err
		}
		misses = append(misses, missed...)
	}
	return errors.Join(misses...)
}

func (j *largeJob) compare(caches []*fullCache, c largeCase) (misses []error, err error) {
	cells := []string{c.String()}
	for _, clients := range j.clientCounts() {
		for _, f := range caches {
			o, err := f.measure(c, clients)
			if err != nil {
				return nil, f.explain(fmt.Errorf("%s: %w", c.request, err))
			}
			cells = append(cells, o.String())
			run := j.largeRun
			run.clients = clients
			if breaches := run.breaches(c, o); len(breaches) > 0 && !f.server {
				misses = append(misses, fmt.Errorf("%v from %d clients: %s", c, clients, strings.Join(breaches, "; ")))
			}
		}
	}
	harness.PrintRow(cells...)
	return misses, nil
}

func (j *largeJob) clientCounts() []int { return slices.Compact([]int{1, j.clients}) }

func (f *fullCache) evictions() int { return f.hosts[0].info("stats", "evicted_keys") }

// fill writes pages until one is evicted or refused.
func (f *fullCache) fill() {
	for before := f.evictions(); f.c.err == nil && f.evictions() == before; {
		for range 10 {
			refused := f.c.pipe(f.written, func(i int) []string { return []string{"SET", pageKey(i), pageValue(i), "EX", "86400"} })
			f.written += batch - refused
			if refused > 0 {
				return
			}
		}
	}
}

// settle does without the system's probe where nothing is evicted, since that write would be refused.
func (f *fullCache) settle() error {
	if f.evicts {
		return f.system.settle()
	}
	f.c.do("WAIT 1 0")
	f.processes().Settle(2 * time.Second)
	return f.c.err
}

// makeRoom removes pages from a cache that would not evict them for the keys of a case.
func (f *fullCache) makeRoom(c largeCase, clients int) {
	if f.evicts {
		return
	}
	keys := 0
	if c.group != f.group {
		keys++
	}
	if strings.Contains(c.request, "own*") {
		keys += clients
	}
	const roomPerByte = 4 // for a collection's structure, and the work of copying it
	pages := keys * roomPerByte * f.size / len(pageValue(0))
	for kept := max(f.written-pages, 0); f.written > kept; {
		f.written = max(f.written-batch, 0)
		f.c.pipe(f.written, func(i int) []string { return []string{"DEL", pageKey(i)} })
	}
}

// seed makes src a key of a type.
func (f *fullCache) seed(group string) {
	if group == f.group {
		return
	}
	f.c.do("DEL src")
	f.group, f.members = group, 0
	if group == "string" {
		f.c.send("SET", "src", longValue(f.size)).reply()
	}
	if seed, ok := largeSeeds[group]; ok {
		for ; f.members < itemsFor(seed.item, f.size, 0)-batch; f.members += batch {
			f.c.pipe(f.members, func(i int) []string {
				words := []string{seed.command, "src"}
				if group == "stream" {
					words = append(words, largeItems["ids"](i)...)
				}
				return append(words, largeItems[seed.item](i)...)
			})
		}
	}
	f.dump = f.c.do("DUMP src").Text
}

// renew restarts the hosts without keys.
func (f *fullCache) renew() error {
	f.close()
	s, err := (&bench{run: f.run}).start(f.product, f.layout)
	if err == nil {
		f.system, f.c, f.written = s, dial(s.hosts[0].addr), 0
	}
	return err
}

func longValue(size int) string { return strings.Repeat(noise, size/len(noise)+1)[:size] }

// requests returns those of a case for a client.
func (f *fullCache) requests(c largeCase, own string) [][]string {
	request, inTransaction := strings.CutPrefix(c.request, "MULTI ")
	words, items := f.expand(strings.Fields(request), own, inTransaction)
	if !inTransaction {
		return [][]string{slices.Concat(words, slices.Concat(items...))}
	}
	all := [][]string{{"MULTI"}}
	for _, item := range items {
		all = append(all, slices.Concat(words, item))
	}
	if len(items) == 0 {
		all = append(all, words)
	}
	return append(all, []string{"EXEC"})
}

// expand returns the fixed words of a case, and its items.
func (f *fullCache) expand(pattern []string, own string, inTransaction bool) (words []string, items [][]string) {
	fixed := map[string]string{"own": own, "own*": own, "own:2": own + ":2", "dump": f.dump,
		"all": strconv.Itoa(f.members), "bits": strconv.Itoa(8 * f.size)}
	for _, word := range pattern {
		item, many := strings.CutSuffix(word, "...")
		switch {
		case word == "long":
			words = append(words, longValue(f.size))
		case !many:
			words = append(words, cmp.Or(fixed[word], largeScripts[word], word))
		default:
			items = f.items(item, inTransaction)
		}
	}
	return words, items
}

func (f *fullCache) items(item string, inTransaction bool) (all [][]string) {
	further, first := 0, 0
	if inTransaction {
		further = len("*2\r\n$3\r\nDEL\r\n")
	}
	count := itemsFor(item, f.size, further)
	if item == "pages" { // the latest, which are there
		first = max(f.written-count, 0)
	}
	for i := range count {
		all = append(all, largeItems[item](first+i))
	}
	return all
}

func (f *fullCache) measure(c largeCase, clients int) (o largeOutcome, err error) {
	if strings.Contains(c.request, "own*") {
		clients = min(clients, 3) // each has a copy of src, and those have to fit
	}
	if c.group != f.group && f.layout.bound.kind == "ulimit" { // a heap with holes may have no room for src
		if err := f.renew(); err != nil {
			return o, err
		}
	}
	f.makeRoom(c, clients)
	f.seed(c.group)
	senders := dialMany(f.lastEntry(), clients)
	defer closeAll(senders)
	for _, s := range senders {
		if !strings.Contains(c.request, "own*") {
			break
		}
		refusal := f.c.send("COPY", "src", fmt.Sprint("own", s.id)).awaitReplies(1)
		if refusal != nil && f.c.err == nil { // the keys of the case do not fit
			f.removeOwn(senders, c)
			return largeOutcome{refusal: fmt.Errorf("COPY: %w", refusal)}, f.c.err
		}
	}
	f.fill()
	replies := 0
	for _, s := range senders {
		requests := f.requests(c, fmt.Sprint("own", s.id))
		for _, words := range requests {
			s.send(words...)
		}
		replies = len(requests)
	}
	if err := errors.Join(f.c.err, f.settle()); err != nil {
		return o, err
	}
	o, err = f.observe(senders, replies)
	f.removeOwn(senders, c)
	return o, cmp.Or(err, f.c.err)
}

// observe has clients send what they have queued, while another writes and reads a small key.
func (f *fullCache) observe(senders []*client, replies int) (o largeOutcome, err error) {
	keys, evicted := f.c.do("DBSIZE").Int(), f.evictions()
	owned := f.owned(senders)
	f.processes().ResetPeaks()
	other := dial(f.lastEntry())
	defer other.close()
	var done atomic.Bool
	var watching sync.WaitGroup
	watching.Go(func() {
		for !done.Load() && other.err == nil {
			began := time.Now()
			refusal := other.discard([]string{"SET", "other", "1"}, []string{"GET", "other"})
			o.otherRefusal = cmp.Or(o.otherRefusal, refusal)
			o.wait = max(o.wait, time.Since(began))
			time.Sleep(5 * time.Millisecond)
		}
	})
	refusals, began := make([]error, len(senders)), time.Now()
	together(senders, func(s *client) { refusals[s.id] = s.awaitReplies(replies) })
	took := time.Since(began)
	done.Store(true)
	watching.Wait()
	err = errors.Join(other.err, f.settle())
	o.took, o.refusal = took, cmp.Or(refusals...)
	o.evicted, o.peak = 100*float64(f.evictions()-evicted)/float64(keys), peakMiB(f.processes())
	o.stored = 100 * max(f.owned(senders)-owned, 0) / float64(keys)
	return o, err
}

// owned returns for how many pages the keys of some clients take room.
func (f *fullCache) owned(senders []*client) (pages float64) {
	const perKey = 64 // about what a page takes beside its name and value
	for _, s := range senders {
		for _, suffix := range []string{"", ":2"} {
			bytes := f.c.do(fmt.Sprint("MEMORY USAGE own", s.id, suffix)).Int()
			pages += float64(bytes) / float64(len(pageKey(0))+len(pageValue(0))+perKey)
		}
	}
	if f.c.do("EXISTS "+largeItems["strings"](0)[0]).Int() == 1 {
		pages += float64(itemsFor("strings", f.size, 0))
	}
	return pages
}

// awaitReplies sends what is queued while it reads, and returns the first error.
func (c *client) awaitReplies(count int) (refusal error) {
	c.renew()
	go c.conn.Write(c.out) // a failure shows in the replies
	c.out = nil
	for range count {
		if _, text := c.discardReply(); text != "" && refusal == nil {
			refusal = errors.New(text)
		}
	}
	return cmp.Or(refusal, c.err)
}

func (f *fullCache) removeOwn(senders []*client, c largeCase) {
	for _, s := range senders {
		f.c.do(fmt.Sprint("DEL own", s.id, " own", s.id, ":2"))
	}
	for from := 0; strings.Contains(c.request, "strings...") && from < itemsFor("strings", f.size, 0); from += batch {
		f.c.pipe(from, func(i int) []string { return []string{"DEL", largeItems["strings"](i)[0]} })
	}
}
