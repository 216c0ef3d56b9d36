// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"slices"
	"strings"
	"testing"
	"unsafe"

	"lateral/internal/base/borrow"
)

func poisoned(length int) string { return string(slices.Repeat([]byte{borrow.Poison}, length)) }

func hashOf(name, value string) *Collection {
	c, _ := apply(Empty(Hash), at(1), func(e *Edit) { e.Set(name, value) })
	return c.Fork()
}

// readers has one function per read method of Collection. Each returns the value of the
// collection's only member, "name".
var readers = map[string]func(c *Collection) string{
	"Get": func(c *Collection) string {
		value, _ := c.Get("name")
		return value
	},
	"At":    func(c *Collection) string { return c.At(0).Value },
	"All":   func(c *Collection) string { return slices.Collect(c.All())[0].Value },
	"Range": func(c *Collection) string { return slices.Collect(c.Range(0, 1, true))[0].Value },
	"Scan": func(c *Collection) string {
		found, _ := c.Scan(0, 1)
		return found[0].Value
	},
	"Search": func(c *Collection) (value string) {
		c.Search(func(m Member) bool {
			value = m.Value
			return true
		})
		return value
	},
}

//ci:race
func TestKeptValuesAreOverwritten(t *testing.T) {
	if !borrow.Checked {
		t.Skip("needs the race detector")
	}
	c := hashOf("name", "value")
	for lender, lend := range map[string]func(f func(*Collection)){
		"View": c.View,
		"Base": func(f func(*Collection)) {
			var edit Edit
			edit.Begin(c)
			edit.Run(func(e *Edit) bool {
				f(e.Base())
				return true
			})
		},
	} {
		for name, read := range readers {
			var kept, seen string
			var view *Collection
			lend(func(lent *Collection) {
				view, kept = lent, read(lent)
				seen = strings.Clone(kept)
			})
			if seen != "value" || kept != poisoned(5) || view.Len() != 0 {
				t.Errorf("%s, %s: read %q in the callback, then %q and %d members; want value, then poison bytes and 0", lender, name, seen, kept, view.Len())
			}
			if got := read(c); got != "value" {
				t.Errorf("%s, %s: the collection has %q, want value", lender, name, got)
			}
		}
	}
}

// editInPlace runs f as an edit of c, and applies the result to c itself instead of to a copy.
func editInPlace(c *Collection, edit *Edit, time int, f func(*Edit)) {
	edit.Begin(c)
	edit.Run(func(e *Edit) bool {
		f(e)
		return true
	})
	c.Apply(edit.Commit(c, at(time), 0), 0)
}

// Values longer than MaxMutable, and members returned by RemoveAt, may be retained after a View or
// edit callback returns. Later in-place writes do not change them.
func TestWhatCallbacksMayKeep(t *testing.T) {
	var edit Edit
	c := hashOf("other", "")
	long := strings.Repeat("a", MaxMutable+1)
	editInPlace(c, &edit, 2, func(e *Edit) { e.Set("name", long) })
	var keptNames []string
	var keptValue string
	c.View(func(lent *Collection) {
		keptValue, _ = lent.Get("name")
		for m := range lent.All() {
			keptNames = append(keptNames, strings.Clone(m.Name))
		}
	})
	editInPlace(c, &edit, 3, func(e *Edit) { e.Set("name", strings.ToUpper(long)) })
	editInPlace(c, &edit, 4, func(e *Edit) { e.Set("name", "short") })
	var removed Member
	editInPlace(c, &edit, 5, func(e *Edit) { removed = e.RemoveAt(slices.Index(keptNames, "name")) })
	editInPlace(c, &edit, 6, func(e *Edit) { e.Set("name", "SHORT") })
	if keptValue != long || removed.Name != "name" || removed.Value != "short" {
		t.Errorf("kept value %.9q and member %q=%q, want the original long value and name=short", keptValue, removed.Name, removed.Value)
	}
}

func TestEditsKeepNoArgument(t *testing.T) {
	for kind, add := range map[Kind]func(e *Edit, arg []byte){
		Hash:   func(e *Edit, arg []byte) { e.Set(borrow.String(arg), borrow.String(arg)) },
		List:   func(e *Edit, arg []byte) { e.Push(Tail, borrow.String(arg)) },
		Stream: func(e *Edit, arg []byte) { e.Append(ID{Time: 1}, [][]byte{arg}) },
	} {
		for _, size := range []int{1, 200, 2000} {
			want := strings.Repeat("v", size)
			change := func(e *Edit) {
				arg := []byte(want)
				add(e, arg)
				copy(arg, poisoned(size))
			}
			copied, _ := apply(Empty(kind), at(1), change)
			inPlace := Empty(kind).Fork()
			var edit Edit
			editInPlace(inPlace, &edit, 1, change)
			editInPlace(inPlace, &edit, 2, func(*Edit) {}) // reuses the Edit's buffer, which the collection must not refer to
			for _, c := range []*Collection{copied, inPlace} {
				m := c.At(c.Len() - 1)
				if !strings.HasSuffix(m.Value, want) || (kind == Hash && m.Name != want) {
					t.Errorf("%s, %d bytes: member = %.9q=%.9q, want the argument's original bytes", kind, size, m.Name, m.Value)
				}
			}
		}
	}
}

// The tracking of borrowed strings takes no memory in builds without the race detector.
func TestLoansTakeNoMemory(t *testing.T) {
	if borrow.Checked {
		t.Skip("the race detector is on")
	}
	if size := unsafe.Sizeof(loans{}); size > 0 {
		t.Errorf("size of loans = %d, want 0", size)
	}
}
