// SPDX-License-Identifier: Apache-2.0

package db

// A chunkedList grows by chunks, so a long one is never copied and leaves no garbage. The zero list is empty.
type chunkedList[T any] struct {
	chunks [][]T // all but the last are full
	len    int
}

const listChunk = 256

func (l *chunkedList[T]) add(item T) {
	last := l.len / listChunk
	if last == len(l.chunks) {
		l.chunks = append(l.chunks, make([]T, 0, min(l.len, listChunk))) // the first grows as needed
	}
	l.chunks[last] = append(l.chunks[last], item)
	l.len++
}

func (l *chunkedList[T]) at(i int) *T { return &l.chunks[i/listChunk][i%listChunk] }

// reset keeps the memory of a list that has at most so many items, which must fit one chunk.
func (l *chunkedList[T]) reset(small int) {
	if l.len > small {
		l.chunks = nil
	}
	if len(l.chunks) > 0 {
		clear(l.chunks[0])
		l.chunks[0] = l.chunks[0][:0]
	}
	l.len = 0
}
