// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

var lcsCommands = []Command{
	{Name: "LCS", Arity: -3, Flags: ReadOnly | Slow, Keys: twoKeys, Run: runLCS,
		Usage: "key key [LEN] [IDX] [MINMATCHLEN n] [WITHMATCHLEN]", Summary: "returns the longest common subsequence of two strings"},
}

// maxLCS limits the product of the two string lengths in LCS, which determines its time and memory.
// The value matches Redis's default limit.
const maxLCS = 1 << 27

func runLCS(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	a, errA := textOf(ks, args[1])
	b, errB := textOf(ks, args[2])
	if errA != nil || errB != nil {
		return wire.Error("ERR The specified keys must contain string values")
	}
	o, err := parseLCSOptions(args[3:])
	if err != nil {
		return err
	}
	if int64(len(a)+1)*int64(len(b)+1) > maxLCS {
		return wire.OverLimit("the strings are too long for LCS: the product of their lengths must be below %d", maxLCS)
	}
	// Release the command lock, so that transactions need not wait for the computation. The strings
	// are immutable.
	ks.Release()
	runs, length := commonRuns(a, b)
	switch {
	case o.length:
		w.Int(int64(length))
	case o.indexes:
		w.Map(2)
		w.Bulk("matches")
		writeRuns(w, slices.DeleteFunc(runs, func(r commonRun) bool { return int64(r.n) < o.shortest }), o.runLengths)
		w.Bulk("len")
		w.Int(int64(length))
	default:
		var common strings.Builder
		for _, r := range slices.Backward(runs) {
			common.WriteString(a[r.a : r.a+r.n])
		}
		w.Bulk(common.String())
	}
	return nil
}

type lcsOptions struct {
	length, indexes, runLengths bool
	shortest                    int64
}

func parseLCSOptions(args [][]byte) (o lcsOptions, err error) {
	for i := 0; i < len(args); i++ {
		switch word := args[i]; {
		case isWord(word, "len"):
			o.length = true
		case isWord(word, "idx"):
			o.indexes = true
		case isWord(word, "withmatchlen"):
			o.runLengths = true
		case isWord(word, "minmatchlen") && i+1 < len(args):
			i++
			o.shortest, err = ParseInt(args[i])
		default:
			err = ErrSyntax
		}
		if err != nil {
			return o, err
		}
	}
	if o.length && o.indexes {
		return o, wire.Error("ERR If you want both the length and indexes, please just use IDX.")
	}
	return o, nil
}

// A commonRun is a substring of n bytes that occurs at offset a in the first string, and at offset
// b in the second.
type commonRun struct{ a, b, n int }

// commonRuns returns a longest common subsequence of a and b as a list of runs, last run first. If
// there are several, it picks the same subsequence as Redis.
func commonRuns(a, b string) (runs []commonRun, length int) {
	// Fill the dynamic programming table, keeping only its current row. For backtracking, skipA
	// stores one bit per cell, which is set if the best path skips a byte of a. The lengths fit in
	// a uint16, because maxLCS keeps the shorter string below 2^14 bytes.
	row := make([]uint16, len(b)+1)
	skipA := make([]byte, len(a)*len(b)/8+1)
	for i := range len(a) {
		var diagonal uint16
		for j := range len(b) {
			above := row[j+1]
			switch cell := i*len(b) + j; {
			case a[i] == b[j]:
				row[j+1] = diagonal + 1
			case above > row[j]:
				skipA[cell/8] |= 1 << (cell % 8)
			default:
				row[j+1] = row[j]
			}
			diagonal = above
		}
	}
	// Backtrack from the ends of both strings, and collect the runs.
	for i, j := len(a), len(b); i > 0 && j > 0; {
		cell := (i-1)*len(b) + j - 1
		n := 0
		for n < min(i, j) && a[i-1-n] == b[j-1-n] {
			n++
		}
		switch {
		case n > 0:
			i, j = i-n, j-n
			runs = append(runs, commonRun{i, j, n})
		case skipA[cell/8]>>(cell%8)&1 != 0:
			i--
		default:
			j--
		}
	}
	return runs, int(row[len(b)])
}

func writeRuns(w *wire.Writer, runs []commonRun, lengths bool) {
	w.Array(len(runs))
	for _, r := range runs {
		if lengths {
			w.Array(3)
		} else {
			w.Array(2)
		}
		for _, from := range [...]int{r.a, r.b} {
			w.Array(2)
			w.Int(int64(from))
			w.Int(int64(from + r.n - 1))
		}
		if lengths {
			w.Int(int64(r.n))
		}
	}
}
