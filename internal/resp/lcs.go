// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"strings"
)

// maxLCS bounds the product of the lengths that LCS compares, at Redis's default.
const maxLCS = 1 << 27

// A commonRun is n bytes that two strings share, from the offsets a and b on.
type commonRun struct{ a, b, n int }

// commonRuns returns a longest common subsequence, its last run first. Of several it chooses the
// one that Redis does. It keeps one row of lengths, and one bit per pair of bytes for the way back.
func commonRuns(a, b string) (runs []commonRun, length int) {
	row := make([]uint16, len(b)+1) // by maxLCS the shorter string has fewer than 2^14 bytes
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
	for i, j := len(a), len(b); i > 0 && j > 0; {
		cell, n := (i-1)*len(b)+j-1, 0
		for i > 0 && j > 0 && a[i-1] == b[j-1] {
			i, j, n = i-1, j-1, n+1
		}
		switch {
		case n > 0:
			runs = append(runs, commonRun{i, j, n})
		case skipA[cell/8]>>(cell%8)&1 != 0:
			i--
		default:
			j--
		}
	}
	return runs, int(row[len(b)])
}

type lcsOptions struct {
	length, indexes, runLengths bool
	shortest                    int64
}

func (o *lcsOptions) parse(c *client, args [][]byte) bool {
	ok := true
	for i := 0; ok && i < len(args); i++ {
		switch word := args[i]; {
		case isWord(word, "len"):
			o.length = true
		case isWord(word, "idx"):
			o.indexes = true
		case isWord(word, "withmatchlen"):
			o.runLengths = true
		case isWord(word, "minmatchlen") && i+1 < len(args):
			i++
			o.shortest, ok = c.integer(args[i])
		default:
			ok = c.valid(errSyntax)
		}
	}
	return ok && c.require(!o.length || !o.indexes, "ERR If you want both the length and indexes, please just use IDX.")
}

func (c *client) runLCS(args [][]byte) {
	var texts [2]string
	for i := range texts {
		e, found := c.get(c.at(args[1+i]))
		if !c.require(!found || isText(&e), "ERR The specified keys must contain string values") {
			return
		}
		texts[i] = textOf(&e)
	}
	var o lcsOptions
	if !o.parse(c, args[3:]) {
		return
	}
	if int64(len(texts[0])+1)*int64(len(texts[1])+1) > maxLCS {
		c.over("the strings are too long for LCS: the product of their lengths must be below %d", maxLCS)
		return
	}
	c.exit() // the strings are immutable, and transactions need not wait
	switch runs, length := commonRuns(texts[0], texts[1]); {
	case o.length:
		c.out.Int(int64(length))
	case o.indexes:
		c.out.Map(2)
		c.out.Bulk("matches")
		c.writeRuns(slices.DeleteFunc(runs, func(r commonRun) bool { return int64(r.n) < o.shortest }), o.runLengths)
		c.out.Bulk("len")
		c.out.Int(int64(length))
	default:
		var common strings.Builder
		for _, r := range slices.Backward(runs) {
			common.WriteString(texts[0][r.a : r.a+r.n])
		}
		c.out.Bulk(common.String())
	}
}

func (c *client) writeRuns(runs []commonRun, lengths bool) {
	c.out.Array(len(runs))
	for _, r := range runs {
		if lengths {
			c.out.Array(3)
		} else {
			c.out.Array(2)
		}
		for _, from := range [...]int{r.a, r.b} {
			c.out.Array(2)
			c.out.Int(int64(from))
			c.out.Int(int64(from + r.n - 1))
		}
		if lengths {
			c.out.Int(int64(r.n))
		}
	}
}
