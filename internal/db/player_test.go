// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// forSeeds runs test with the seeds 0 to seeds-1, and logs the seed of a fatal failure.
func forSeeds(t *testing.T, seeds uint64, test func(seed uint64)) {
	var seed uint64
	defer func() {
		if seed < seeds {
			t.Logf("the seed was %d", seed)
		}
	}()
	for ; seed < seeds; seed++ {
		test(seed)
	}
}

// usualKinds gives each key a type that most writes use, so that changes accumulate on one value.
var usualKinds = [...]collection.Kind{collection.None, collection.None, collection.None,
	collection.Hash, collection.Set, collection.SortedSet, collection.List, collection.Stream}

func keyName(n int) string { return fmt.Sprint("k", n%2, ":", n) }

// A player makes random writes of every kind.
type player struct {
	*host
	random *rand.Rand

	onlyShort  bool // write only short strings
	noSeries   bool // make only one collection edit per Write
	noIdling   bool // never set an idle timeout
	noRollback bool // make play commit every transaction
	byApply    bool // write through Apply, never in place

	inTx, named bool
	d           *database // d, n and key identify the target of the current write
	n           int
	key         string
	lastID      uint64 // the last stream entry ID
	read        cache.Value
	readThen    string
}

func newPlayer(t testing.TB, seed uint64, s setup) *player {
	h := newHost(t, s)
	return &player{host: h, random: rand.New(rand.NewPCG(seed, 0)), d: h.dbs[0], readThen: describe(cache.Value{})}
}

func (p *player) oneIn(n int) bool { return p.random.IntN(n) == 0 }

// play makes a random number of writes or transactions, up to most, while advancing the clock. Some transactions are
// rolled back.
func (p *player) play(most int) {
	for range p.random.IntN(most + 1) {
		p.now += p.random.Int64N(5)
		if p.local || !p.oneIn(4) {
			p.write()
			continue
		}
		p.transact(!p.oneIn(4) || p.noRollback, func() { p.writeSome(12) })
	}
}

func (p *player) writeSome(most int) {
	for range 1 + p.random.IntN(most) {
		p.write()
	}
}

// transact runs f in a transaction, and commits or rolls back. It freezes the memory budget meanwhile, as the holder
// of the command lock does.
func (p *player) transact(commits bool, f func()) {
	p.budget.Freeze()
	defer p.budget.Thaw()
	p.inTx, p.named = true, p.oneIn(4)
	f()
	p.inTx, p.named = false, false
	if commits {
		p.tx.Commit()
	} else {
		p.tx.Rollback(p.now)
	}
}

func (p *player) writer() *db.Writer { return &db.Writer{Now: p.now, InTx: p.inTx, Named: p.named} }

func (p *player) apply(c cache.Command) cache.Reply {
	if c.Key == "" && c.Op != cache.RemoveAll {
		c.Key = p.key
	}
	return p.d.apply(p.writer(), c)
}

// inPlace calls f with an open Write on the current key, and returns f's result. It returns false without
// calling f if the player must use Apply instead.
func (p *player) inPlace(f func(*db.Write, *request) bool) (done bool) {
	if p.byApply || p.merges {
		return false
	}
	var q request
	defer q.end()
	by := p.writer()
	by.Note = q.arg("note")
	w := p.d.Begin(by, q.arg(p.key))
	defer w.End()
	return f(w, &q)
}

// write makes one random write. It often reuses the previous key, so that transactions have changes to coalesce.
func (p *player) write() {
	if p.oneIn(2) {
		p.d, p.n = p.dbs[p.random.IntN(2)], p.random.IntN(len(usualKinds))
	}
	p.key = keyName(p.n)
	kind := usualKinds[p.n]
	if p.oneIn(20) {
		kind = usualKinds[p.random.IntN(len(usualKinds))]
	}
	switch op := p.random.IntN(100); {
	case op < 3:
		p.apply(cache.Command{Op: cache.Remove})
	case op < 5:
		many := []cache.Command{{Op: cache.RemoveAll}, {Op: cache.Remove, Key: p.key[:3]}, {Op: cache.RemoveTag, Key: "tag"}}
		p.apply(many[p.random.IntN(len(many))])
	case op < 12:
		p.apply(cache.Command{Op: cache.Expire, Attr: p.attributes()})
	case op < 19:
		p.copyOrRename()
	case op < 22:
		p.writeOnCondition()
	case op < 26:
		p.keepValue()
	case kind == collection.None || p.onlyShort:
		p.writeText()
	default:
		p.edit(kind)
	}
}

func (p *player) attributes() *cache.Attributes {
	a, length := lasting(-1), time.Duration(1+p.random.IntN(150))*time.Millisecond
	switch choice := p.random.IntN(8); {
	case choice < 3, p.merges, choice == 3 && p.noIdling:
		a.MaxLife = length
	case choice == 3:
		a.MaxIdle = length
	case choice == 4:
		a.Eternal, a.Tags = true, "tag"
	default:
		return nil
	}
	return a
}

// size returns a random string length. The lengths span the thresholds for logging a patch, for packed storage and for
// splitting a value into several records.
func (p *player) size() int {
	switch choice := p.random.IntN(200); {
	case choice < 90:
		return p.random.IntN(20)
	case choice < 175 || p.onlyShort:
		return 50 + p.random.IntN(100)
	case choice < 199:
		return store.MaxPrivate - 100 + p.random.IntN(3000)
	}
	return changelog.PartSize + 1000
}

func (p *player) text() string { return strings.Repeat(string(rune('a'+p.random.IntN(26))), p.size()) }

// keepValue checks that no write has modified the value that it read last time, and reads a new value.
func (p *player) keepValue() {
	p.mustEqual("a value in the hands of a reader", describe(p.read), p.readThen)
	e, _ := p.d.table.Probe(p.now, p.key)
	p.read, p.readThen = e.Value, describe(e.Value)
}

func (p *player) copyOrRename() {
	to, key, renames := p.dbs[p.random.IntN(2)], keyName(p.random.IntN(len(usualKinds))), p.oneIn(2)
	e, live := p.d.table.Probe(p.now, p.key)
	if !live || p.merges || key == p.key || !to.CopiesFrom(p.d.DB, &e.Value) {
		return
	}
	source, _ := p.d.Source(e)
	to.apply(p.writer(), cache.Command{Op: cache.Put, Key: key, Value: source, Attr: p.attributes()})
	if renames {
		p.apply(cache.Command{Op: cache.Remove})
	}
}

func (p *player) writeOnCondition() {
	old, live := p.d.table.Probe(p.now, p.key)
	c := cache.Command{Op: []cache.Op{cache.Put, cache.Remove, cache.PutIfAbsent}[p.random.IntN(3)]}
	if c.Op != cache.Remove {
		c.Value = text(p.text())
	}
	if c.Op == cache.PutIfAbsent {
		p.mustEqual("PutIfAbsent", fmt.Sprint(p.apply(c).Found), fmt.Sprint(live))
		return
	}
	outdated := p.oneIn(2)
	c.Seen = &old.Stamp
	if outdated {
		c.Seen = new(cache.StampAt(5, 5))
	}
	p.mustEqual("a conditional write", fmt.Sprint(p.apply(c).Conflict), fmt.Sprint(outdated))
}

func (p *player) writeText() {
	value, attr, at := p.text(), p.attributes(), p.size()
	switch op := p.random.IntN(12); op {
	case 0, 1:
		set := func(w *db.Write, q *request) bool {
			w.SetText(q.arg(value), "", attr)
			return true
		}
		done := p.inPlace(set)
		if !done {
			p.apply(cache.Command{Op: cache.Put, Value: text(value), Attr: attr})
		}
	case 2:
		p.apply(cache.Command{Op: cache.Put, Value: text(value), Attr: attr})
	case 3, 4:
		p.rewrite(value)
	case 5, 6:
		p.patch(func(n int) int { return n + len(value) }, -len(value), value, true)
	case 7, 8, 9:
		value = value[:min(len(value), 30)]
		p.patch(func(n int) int { return max(n, at+len(value)) }, at, value, op != 9)
	default: // append zero bytes, or change nothing
		p.patch(func(n int) int { return n + at%3*40 }, 0, "", op == 10)
	}
}

func (p *player) rewrite(value string) {
	done := p.inPlace(func(w *db.Write, q *request) bool {
		_, isText := w.Text()
		if isText {
			w.Rewrite(q.arg(value))
		}
		return isText
	})
	if !done {
		_, attr := p.readText()
		p.apply(cache.Command{Op: cache.Put, Value: text(value), Attr: attr, Depends: cache.Increments})
	}
}

// readText returns the string of the key, or "", and the attributes that keep its TTL.
func (p *player) readText() (string, *cache.Attributes) {
	attrs := p.d.table.Attributes()
	old, live := p.d.table.Probe(p.now, p.key)
	switch {
	case !live || old.Value.Form != cache.FormBytes:
		return "", attrs.Kept
	case old.Attr.Eternal:
		return old.Value.Bytes, attrs.Kept
	}
	return old.Value.Bytes, attrs.Default.WithLife(&old)
}

// patch writes a value at an offset, which counts from the end if it is negative.
func (p *player) patch(length func(present int) int, offset int, value string, hasSpans bool) {
	write := func(b []byte) bool {
		if offset < 0 {
			copy(b[len(b)+offset:], value)
		} else {
			copy(b[offset:], value)
		}
		return value != ""
	}
	var spans []store.Span
	if hasSpans {
		spans = []store.Span{{Offset: offset, Length: len(value)}}
	}
	done := p.inPlace(func(w *db.Write, _ *request) bool {
		old, _ := w.Text()
		if old != "" {
			w.Patch(length(len(old)), spans, write)
		}
		return old != ""
	})
	if done {
		return
	}
	old, attr := p.readText()
	b := make([]byte, length(len(old)))
	copy(b, old)
	changed := write(b)
	if changed || len(b) > len(old) {
		p.apply(cache.Command{Op: cache.Put, Value: text(string(b)), Attr: attr, Depends: cache.Appends})
	}
}

func (p *player) edit(kind collection.Kind) {
	edits := []func(*collection.Edit) bool{p.newEdit()}
	for !p.noSeries && p.oneIn(3) {
		edits = append(edits, p.newEdit())
	}
	replaces := p.oneIn(25)
	p.inPlace(func(w *db.Write, _ *request) bool {
		for done := !replaces; done && len(edits) > 0; {
			done, _ = w.Edit(kind, edits[0])
			if done {
				edits = edits[1:]
			}
		}
		return true
	})
	for _, change := range edits {
		p.editFromRead(kind, replaces, change)
	}
}

func (p *player) editFromRead(kind collection.Kind, replaces bool, change func(*collection.Edit) bool) {
	old, live := p.d.table.Probe(p.now, p.key)
	edit, attr := collection.Empty(kind).Edit(), old.Attr
	switch {
	case replaces, live && collection.KindOf(&old.Value) != kind:
		edit, attr = collection.Replace(kind), nil
	case live:
		edit, _ = collection.EditOf(old.Value, old.Stamp)
	}
	if !p.merges {
		edit.SetPlain()
	}
	change(edit)
	if edit.Changed() {
		p.apply(cache.Command{Op: cache.Put, Value: edit.Value(), Attr: attr, Seen: &old.Stamp})
	}
}

// newEdit returns a function that makes the same changes each time that it is called with the same base.
func (p *player) newEdit() func(*collection.Edit) bool {
	p.lastID++
	seed, id, now, long := p.random.Uint64(), p.lastID, p.now, p.text()
	return func(e *collection.Edit) bool {
		random := rand.New(rand.NewPCG(seed, 0))
		if random.IntN(3) > 0 || e.Len() == 0 {
			addMembers(e, random, id, now, long)
		} else {
			removeMembers(e, random, now)
		}
		return true
	}
}

func addMembers(e *collection.Edit, random *rand.Rand, id uint64, now int64, long string) {
	var q request
	defer q.end()
	count := 1 + random.IntN(3)
	if random.IntN(25) == 0 {
		count = 150 // more members than fit in one leaf of the collection's tree
	}
	timed := random.IntN(4) == 0
	for i := range count {
		name, value := q.arg(strconv.Itoa(random.IntN(8+2*count))), q.arg(strconv.Itoa(random.IntN(3)))
		if i == 1 {
			value = q.arg(long)
		}
		switch kind := e.Kind(); {
		case kind == collection.Hash && timed:
			e.SetUntil(name, value, now+1+random.Int64N(60))
		case kind == collection.Hash:
			e.Set(name, value)
		case kind == collection.Set:
			e.Set(name, "")
		case kind == collection.SortedSet:
			e.Set(name, collection.Score(float64(random.IntN(9))))
		case kind == collection.List:
			e.Push(collection.End(random.IntN(2)), value)
		default:
			entry := collection.ID{Time: id, Seq: uint64(i)}
			e.Append(entry, [][]byte{[]byte("field"), []byte(value)})
			e.SetPending("group", collection.Pending{ID: entry, Consumer: strconv.Itoa(i % 2)})
		}
	}
}

func removeMembers(e *collection.Edit, random *rand.Rand, now int64) {
	members := e.Base()
	from := random.IntN(members.Len())
	to := from + 1 + random.IntN(members.Len()-from)
	choice := random.IntN(6)
	if choice == 0 {
		from, to = 0, members.Len()
	}
	switch kind := e.Kind(); {
	case kind == collection.Hash && choice == 1:
		e.SetDeadline(members.At(from).Name, random.Int64N(2)*(now+1+random.Int64N(60)))
	case kind == collection.Hash: // remove by member, because ranks differ between replicas while fields expire
		for m := range members.Range(from, to, false) {
			e.RemoveMember(m)
		}
	case kind == collection.List && choice == 1:
		equal := slices.DeleteFunc(slices.Collect(members.Range(from, to, false)), func(m collection.Member) bool { return m.Value != "1" })
		e.RemoveEqual(from, to, "1", len(equal))
	case kind == collection.Stream && choice == 1:
		e.RemoveConsumer("group", "1")
	case choice == 2:
		e.RemoveAt(from)
	case choice == 3:
		e.RemoveRange(0, from/2)
		e.RemoveRange(from, to)
	default:
		e.RemoveRange(from, to)
	}
}
