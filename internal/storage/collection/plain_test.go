// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/base/borrow"
	"lateral/internal/testutil/lab"
)

// randomEdit makes random changes. The same seed produces the same changes whether or not the
// collection keeps per-member versions.
func randomEdit(e *Edit, seed uint64, grows bool) {
	rnd := rand.New(rand.NewPCG(seed, 2))
	text := func(n int) string {
		size := 0
		if seed%16 == 0 {
			size = []int{200, 5000}[rnd.IntN(2)]
		}
		return strings.Repeat("x", size) + strconv.Itoa(rnd.IntN(n))
	}
	base := e.Base()
	from := rnd.IntN(base.Len() + 1)
	to := from + rnd.IntN(base.Len()-from+1)
	switch kind := e.Kind(); {
	case grows:
		for i := range 1 + rnd.IntN(12) {
			switch kind {
			case Hash:
				e.SetUntil(text(400), text(9), int64(seed%8/7*seed))
			case Set:
				e.Set(text(400), "")
			case SortedSet:
				e.Set(text(400), Score(float64(rnd.IntN(9)-4)/3))
			case List:
				e.Push(End(rnd.IntN(2)), text(3))
			case Stream:
				id := ID{seed, uint64(i)}
				e.Append(id, [][]byte{[]byte("f"), []byte(text(9)), []byte(text(2)), nil})
				e.SetPending("g", Pending{ID: id, Consumer: strconv.Itoa(rnd.IntN(2))})
			}
		}
	case kind == Hash && (seed%2 == 0 || from == to): // remove by name, because plain and versioned hashes differ in order
		for _, m := range byName(base)[from:to] {
			e.Remove(m.Name)
		}
	case seed%6 == 0:
		e.RemoveRange(0, from/2)
		e.RemoveRange(from, to)
	case seed%2 == 0 || from == to:
		e.RemoveRange(from, to)
	case kind == List:
		equal := slices.DeleteFunc(slices.Collect(base.Range(from, to, false)), func(m Member) bool { return m.Value != "1" })
		e.RemoveEqual(from, to, "1", len(equal))
	case kind == Stream:
		e.RemoveConsumer("g", "1")
	case kind == Hash:
		e.SetDeadline(byName(base)[from].Name, int64(rnd.IntN(3)))
	default:
		e.RemoveAt(from)
	}
}

func byName(c *Collection) []Member {
	return slices.SortedFunc(c.All(), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}

// visible returns the state of a collection that commands can observe. Hash fields are sorted by name.
func visible(c *Collection) (all []Member) {
	members := slices.Collect(c.All())
	if c.kind == Hash {
		members = byName(c)
	}
	for _, m := range members {
		if value, found := c.Get(m.Name); !found || value != m.Value {
			m.Value = "not found by its name"
		}
		if c.kind == List {
			m.Name = ""
		} else if c.kind == Stream && m.ID() != (ID{}) {
			m.Name = m.ID().String()
		}
		all = append(all, Member{Name: m.Name, Value: m.Value, expiry: ttl{deadline: m.Deadline()}})
	}
	pending := 0
	if c.kind == Stream {
		pending = c.index.len()
	}
	return append(all, Member{Value: fmt.Sprint(c.NextDeadline(), pending)})
}

// After the same edits, a plain collection (one without per-member versions) has the same members
// as a versioned one. So does a replica that replays the operations, and so does the result of each
// conversion or encoding.
func TestPlainAsVersioned(t *testing.T) {
	lab.Slow(t)
	for kind := Hash; kind <= Stream; kind++ {
		want, writer, replica := Empty(kind), Empty(kind), Empty(kind).ForkPlain()
		var u Unpacker
		packed, largest := 0, 0
		for step := range lab.Count[uint64](300, 20_000) {
			seed, grows := step+1, step%100 < 60
			want, _ = apply(want, at(int(seed)), func(e *Edit) { randomEdit(e, seed, grows) })
			e := writer.Edit()
			e.SetPlain()
			randomEdit(e, seed, grows)
			writer = e.Result(writer)
			writer.Restamp(at(int(seed)))
			packs := replica.Packable()
			if packs {
				replica = u.Open(string(replica.AppendPacked(nil)), at(1))
				packed++
			}
			if err := replica.Replay(string(e.AppendOperations(nil))); err != nil || e.Len() != want.Len() {
				t.Fatalf("%s, step %d: %d members, want %d: %v", kind, step, e.Len(), want.Len(), err)
			}
			if packs {
				replica = u.Detach()
			}
			largest = max(largest, want.Len())
			if step%10 == 0 {
				checkForms(t, want, writer, replica)
			}
		}
		if largest <= maxLeafMembers || (packed == 0) != (kind == Stream) {
			t.Errorf("%s: at most %d members, packed %d times; want more than one leaf, and packing for all kinds except streams", kind, largest, packed)
		}
	}
}

func checkForms(t *testing.T, want, writer, replica *Collection) {
	t.Helper()
	loaded := Empty(want.kind).ForkPlain()
	for part := range writer.Operations(500) {
		if err := loaded.Replay(part); err != nil {
			t.Fatal(err)
		}
	}
	sent, err := Decode(writer.Encode())
	if err != nil || len(writer.Encode()) > writer.Size() || loaded.Size() != writer.Size() || replica.Size() != writer.Size() {
		t.Fatalf("%s: sizes of writer, loaded and replica = %d, %d, %d, error %v; want equal sizes that cover the encoding", want.kind, writer.Size(), loaded.Size(), replica.Size(), err)
	}
	for name, got := range map[string]*Collection{"writer": writer, "replica": replica, "loaded": loaded,
		"sent": sent.Collect(), "versioned": writer.Versioned(), "plain": want.ForkPlain()} {
		if !slices.Equal(visible(got), visible(want)) || !balanced(got.members) || !balanced(got.index) {
			t.Fatalf("%s: the %s form differs", want.kind, name)
		}
	}
}

func TestBytesPerMember(t *testing.T) {
	const members = 10_000
	for kind, most := range map[Kind]int{Set: 27, Hash: 45, SortedSet: 62, List: 25, Stream: 27} {
		e := Replace(kind)
		for i := range members {
			switch text := fmt.Sprintf("%016d", i); kind {
			case List:
				e.Push(End(i%2), text)
			case Stream:
				e.Append(ID{uint64(1e12 + i), 0}, [][]byte{[]byte("a long field name"), []byte(text)})
			default:
				e.Add(text, map[Kind]string{Hash: text, SortedSet: Score(float64(i))}[kind])
			}
		}
		if each := e.Result(Empty(kind)).Weight() / members; each > most {
			t.Errorf("a member of a %s takes %d bytes, want at most %d", kind, each, most)
		}
	}
}

func FuzzReplay(f *testing.F) {
	for kind := Hash; kind <= Stream; kind++ {
		c, operations := Empty(kind), []byte{}
		for seed := range uint64(8) {
			e := c.Edit()
			e.SetPlain()
			randomEdit(e, seed+4, seed < 4)
			c, operations = e.Result(c), e.AppendOperations(operations)
		}
		f.Add(string(operations))
	}
	f.Fuzz(func(t *testing.T, operations string) {
		c := Empty(KindOfOperations(operations)).ForkPlain()
		c.Restamp(at(1))
		if err := c.Replay(operations); err == nil && c.kind != None {
			checkForms(t, c, c, c)
		}
	})
}

func TestLongMemberIsCopiedOnce(t *testing.T) {
	long := strings.Repeat("v", 1<<20)
	for kind, add := range map[Kind]func(*Edit){
		Hash:   func(e *Edit) { e.Set("field", long) },
		List:   func(e *Edit) { e.Push(Tail, long) },
		Stream: func(e *Edit) { e.Append(ID{1, 1}, [][]byte{borrow.Bytes(long[:1<<19]), borrow.Bytes(long[:1<<19])}) },
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		e := Empty(kind).Edit()
		e.SetPlain()
		add(e)
		result := e.Result(e.Base())
		runtime.ReadMemStats(&after)
		if allocated := int(after.TotalAlloc - before.TotalAlloc); allocated > len(long)*3/2 || result.Size() < len(long) {
			t.Errorf("a %s of %d bytes allocated %d bytes, want at most 1.5 times the member's size", kind, result.Size(), allocated)
		}
	}
}

func TestLongReplayPauses(t *testing.T) {
	e := Empty(Set).Edit()
	for i := range 10 * WarmAtOnce {
		e.Add(strconv.Itoa(i), "")
	}
	c, pauses := Empty(Set).ForkPlain(), 0
	err := c.ReplayPaced(string(e.AppendOperations(nil)), func() { pauses++ })
	if err != nil || c.Len() != e.Len() || pauses != 10 {
		t.Errorf("ReplayPaced: %d members, %d pauses, error %v; want all members and 10 pauses", c.Len(), pauses, err)
	}
}
