// SPDX-License-Identifier: Apache-2.0

package script

var tableFuncs = map[string]nativeFunc{
	"concat":   tableConcat,
	"insert":   tableInsert,
	"remove":   tableRemove,
	"sort":     tableSort,
	"maxn":     tableMaxN,
	"foreach":  tableForEach,
	"foreachi": tableForEachIndex,
	"getn":     func(l *state) int { return intResult(l, checkTable(l, 1).length()) },
}

func tableConcat(l *state) int {
	t, separator := checkTable(l, 1), optString(l, 2, "")
	from, to := optInt(l, 3, 1), optInt(l, 4, t.length())
	b := l.scratch
	for i := from; i <= to; i++ {
		s, ok := textOf(t.item(i))
		if !ok {
			l.fail("invalid value (%s) at index %d in table for 'concat'", t.item(i).kind(), i)
		}
		if i > from {
			b = l.appendText(b, separator)
		}
		b = l.appendText(b, s)
		l.step()
	}
	l.accountString(len(b))
	return result(l, l.scratchString(b))
}

func tableInsert(l *state) int {
	t := checkTable(l, 1)
	n := t.length()
	if l.argCount() == 2 {
		t.setItem(n+1, l.arg(2))
		return 0
	}
	if l.argCount() != 3 {
		l.fail("wrong number of arguments to 'insert'")
	}
	position := checkInt(l, 2)
	for i := n; i >= position; i-- {
		// Once the remaining items are all in the array part, shift them in one step.
		if position >= 1 && i < t.array.len() {
			t.beforeShift(position, i+1)
			t.array.shiftUp(position-1, i)
			break
		}
		l.step()
		t.setItem(i+1, t.item(i))
	}
	t.setItem(position, l.arg(3))
	return 0
}

func tableRemove(l *state) int {
	t := checkTable(l, 1)
	n := t.length()
	position := optInt(l, 2, n)
	if position < 1 || position > n {
		return 0
	}
	removed := t.item(position)
	if last := min(n, t.array.len()); position < last {
		t.beforeShift(position, last)
		t.array.shiftDown(position, last)
		position = last
	}
	for i := position; i < n; i++ {
		l.step()
		t.setItem(i, t.item(i+1))
	}
	t.setItem(n, value{})
	return result(l, removed)
}

func tableMaxN(l *state) int {
	var most float64
	for k := range checkTable(l, 1).all {
		most = max(most, k.n)
	}
	return result(l, number(most))
}

func tableForEach(l *state) int {
	t, f := checkTable(l, 1), checkFunction(l, 2)
	for k, v := nextEntry(l, t, value{}); !k.isNil(); k, v = nextEntry(l, t, k) {
		l.step()
		if stop := l.apply(nil, f, k, v); !stop.isNil() {
			return result(l, stop)
		}
	}
	return 0
}

func tableForEachIndex(l *state) int {
	t, f := checkTable(l, 1), checkFunction(l, 2)
	for i := range t.length() {
		l.step()
		if stop := l.apply(nil, f, number(i+1), t.item(i+1)); !stop.isNil() {
			return result(l, stop)
		}
	}
	return 0
}

func tableSort(l *state) int {
	s := sorter{l: l, t: checkTable(l, 1)}
	if !l.arg(2).isNil() {
		s.order = checkFunction(l, 2)
	}
	s.sort(1, s.t.length())
	return 0
}

// A sorter implements table.sort, as a quicksort with a median-of-three pivot. It makes the same
// comparisons as Lua 5.1, because these determine the order of equal items.
type sorter struct {
	l     *state
	t     *table
	order value // the comparison function; nil means the < operator
}

func (s *sorter) less(a, b value) bool {
	s.l.step()
	if s.order.isNil() {
		return s.l.less(nil, a, b)
	}
	return s.l.apply(nil, s.order, a, b).isTrue()
}

func (s *sorter) swap(i, j int) {
	a, b := s.t.item(i), s.t.item(j)
	s.t.setItem(i, b)
	s.t.setItem(j, a)
}

// arrange swaps the items at i and j if they are out of order, and reports whether it did.
func (s *sorter) arrange(i, j int) bool {
	if !s.less(s.t.item(j), s.t.item(i)) {
		return false
	}
	s.swap(i, j)
	return true
}

func (s *sorter) sort(first, last int) {
	for first < last {
		// Sort the first, middle and last items, which makes the middle item the median of the
		// three.
		s.arrange(first, last)
		if last-first == 1 {
			return
		}
		middle := (first + last) / 2
		swapped := s.arrange(first, middle)
		if !swapped {
			s.arrange(middle, last)
		}
		if last-first == 2 {
			return
		}
		split := s.partition(first, middle, last)
		if split-first < last-split { // recurse into the smaller part, which bounds the recursion depth
			s.sort(first, split-1)
			first = split + 1
		} else {
			s.sort(split+1, last)
			last = split - 1
		}
	}
}

// partition partitions the items around the pivot at middle, and returns the pivot's final index.
func (s *sorter) partition(first, middle, last int) int {
	pivot := s.t.item(middle)
	s.swap(middle, last-1)
	up, down := first, last-1
	for {
		for up++; s.less(s.t.item(up), pivot); up++ {
			s.require(up <= last)
		}
		for down--; s.less(pivot, s.t.item(down)); down-- {
			s.require(down >= first)
		}
		if down < up {
			s.swap(last-1, up)
			return up
		}
		s.swap(up, down)
	}
}

func (s *sorter) require(inRange bool) {
	if !inRange {
		s.l.fail("invalid order function for sorting")
	}
}
