// SPDX-License-Identifier: Apache-2.0

package db

// A chunkedList is an append-only list that grows in chunks, so a long list is never copied and
// produces no garbage. The zero value is empty.
type chunkedList[T any] struct {
	chunks [][]T // all but the last are full
	len    int
}

const listChunk = 256

func (l *chunkedList[T]) add(item T) {
	last := l.len / listChunk
	if last == len(l.chunks) {
		l.chunks = append(l.chunks, make([]T, 0, min(l.len, listChunk))) // The first chunk starts empty and grows as needed.
	}
	l.chunks[last] = append(l.chunks[last], item)
	l.len++
}

func (l *chunkedList[T]) at(i int) *T { return &l.chunks[i/listChunk][i%listChunk] }

// reset empties the list. It keeps the memory for reuse if the list has at most maxKept items.
// maxKept must not exceed listChunk.
func (l *chunkedList[T]) reset(maxKept int) {
	if l.len > maxKept {
		l.chunks = nil
	}
	if len(l.chunks) > 0 {
		clear(l.chunks[0])
		l.chunks[0] = l.chunks[0][:0]
	}
	l.len = 0
}
