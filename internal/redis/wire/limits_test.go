// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

func request(words ...string) string {
	var w Writer
	w.Bulks(words)
	return string(w.B)
}

// namesOf reads a stream in pieces, and returns the first word of each request, or "skipped".
func namesOf(stream string, limit, piece int) (names []string, largest int, err error) {
	p := Reader{Limit: limit}
	in := strings.NewReader(stream)
	for p.Fill(io.LimitReader(in, int64(piece))) == nil {
		largest = max(largest, p.Size())
		for more := true; more; {
			var args [][]byte
			args, more, err = p.Next()
			if _, skipped := err.(LimitError); skipped {
				names, more = append(names, "skipped"), true
			} else if err != nil {
				return names, largest, err
			} else if len(args) > 0 {
				names = append(names, string(args[0]))
			}
		}
		if p.Large() {
			p.Shrink()
		}
	}
	return names, largest, nil
}

func TestRequestOverLimitIsSkipped(t *testing.T) {
	const limit = 100_000
	large := strings.Repeat("v", 3*limit)
	stream := request("a") + request("b", large) + request("c", large[:limit-200]) + request("d", large, "EX", large, "") +
		request(slices.Repeat([]string{"e"}, limit/10)...) + "f\r\n"
	for _, piece := range []int{1, 7, 5000, 1 << 20} {
		names, largest, err := namesOf(stream, limit, piece)
		if got := fmt.Sprint(names, err); got != "[a skipped c skipped skipped f] <nil>" {
			t.Errorf("requests read in pieces of %d = %s, want [a skipped c skipped skipped f]", piece, got)
		}
		if largest > limit+initialBufferSize {
			t.Errorf("pieces of %d: the reader held %d bytes, want at most %d", piece, largest, limit+initialBufferSize)
		}
	}
}

// A size limit turns oversized requests into errors, but never changes the boundaries between requests.
func FuzzSkip(f *testing.F) {
	f.Add(request("a", strings.Repeat("v", 100), "x")+request("b"), uint8(60), uint8(3))
	f.Fuzz(func(t *testing.T, stream string, limit, piece uint8) {
		all, _, err := namesOf(stream, 0, int(piece)+1)
		limited, _, _ := namesOf(stream, int(limit), int(piece)+1)
		same := func(a, b string) bool { return a == b || b == "skipped" }
		if err == nil && !slices.EqualFunc(all, limited, same) {
			t.Errorf("requests = %q without a limit and %q with it, want the same apart from skips", all, limited)
		}
	})
}

type roomOf int

func (r roomOf) Reserve(size int) bool { return size <= int(r) }

func TestReplyIsRefusedBeforeItGrows(t *testing.T) {
	const limit = 1 << 20
	for name, c := range map[string]struct {
		values, size int
		refusable    bool
		room         roomOf
		want         string
	}{
		"within the limit":      {1000, 1000, true, 2 * limit, "<nil>"},
		"beyond it":             {9000, 1000, true, 2 * limit, "ERR the reply would exceed 1 MiB"},
		"one value beyond it":   {1, 2 * limit, true, 3 * limit, "<nil>"},
		"without room":          {1000, 1000, true, limit / 2, "OOM"},
		"of a write, beyond it": {9000, 1000, false, 0, "<nil>"},
	} {
		w := Writer{Limit: limit, Room: c.room}
		w.BeginReply(c.refusable)
		w.Bulks(slices.Repeat([]string{strings.Repeat("v", c.size)}, c.values))
		err := w.EndReply()
		switch {
		case !strings.HasPrefix(fmt.Sprint(err), c.want):
			t.Errorf("%s: EndReply = %v, want %s", name, err, c.want)
		case err == nil && len(w.B) < c.values*c.size:
			t.Errorf("%s: the reply has %d bytes, want at least %d", name, len(w.B), c.values*c.size)
		case err != nil && cap(w.B) > limit+FlushSize:
			t.Errorf("%s: the buffer grew to %d bytes, want at most %d", name, cap(w.B), limit+FlushSize)
		}
	}
}

func TestBufferFollowsWhatHasArrived(t *testing.T) {
	for _, size := range []int{300 << 10, 1 << 20, 4<<20 + 1, 7 << 20} {
		var p Reader
		in := strings.NewReader(request("SET", "k", strings.Repeat("v", size)))
		allocated := 0
		for complete := false; !complete; {
			before := p.Size()
			if err := p.Fill(io.LimitReader(in, 5000)); err != nil {
				t.Fatal(err)
			}
			if p.Size() != before {
				allocated += p.Size()
			}
			if p.Size() > 2*(p.Buffered()+initialBufferSize) {
				t.Fatalf("buffer size = %d after %d of %d bytes, want at most about twice the received bytes", p.Size(), p.Buffered(), size)
			}
			_, complete, _ = p.Next()
		}
		if allocated > 2*size+4*initialBufferSize {
			t.Errorf("%d bytes allocated for a value of %d, want at most about twice its size", allocated, size)
		}
	}
}

type noRoom struct{}

func (noRoom) Reserve(int) bool { return false }

func TestRefusedReplyIsOnlyMeasured(t *testing.T) {
	write := func(w *Writer) {
		for i := range 100_000 {
			w.Array(2)
			w.Int(int64(i))
			w.Bulk("entry")
		}
	}
	var whole Writer
	write(&whole)
	w := Writer{Room: noRoom{}}
	w.BeginReply(true)
	write(&w)
	err := w.EndReply()
	if err != ErrNoBufferMemory || cap(w.B) > FlushSize || w.Wanted < len(whole.B) || w.Wanted > 2*len(whole.B) {
		t.Errorf("EndReply = %v, buffer %d, Wanted %d; want ErrNoBufferMemory, a small buffer, and 1 to 2 times %d", err, cap(w.B), w.Wanted, len(whole.B))
	}
}

func TestRequestWithoutMemoryIsSkipped(t *testing.T) {
	for _, length := range []int{0, 1, 2, 3, 50, 1000, 300_000, 2 << 20} { // varies where in an argument the buffer ends
		count := max(2<<20/(length+8), 1)
		word := fmt.Sprintf("$%d\r\n%s\r\n", length, strings.Repeat("v", length))
		in := strings.NewReader(fmt.Sprintf("*%d\r\n%sPING\r\n", count, strings.Repeat(word, count)))
		p := Reader{Admit: func(int) error { return LimitError("refused") }}
		var got []string
		for fills := 0; fills < 1000 && p.Fill(in) == nil; fills++ {
			for args, ok, err := p.Next(); ok || err != nil; args, ok, err = p.Next() {
				got = append(got, fmt.Sprintf("%.4s %v", args, err))
				if len(got) > 2 {
					t.Fatalf("arguments of %d bytes: results = %.50q, want only two", length, got)
				}
			}
		}
		if !slices.Equal(got, []string{"[] refused", "[PING] <nil>"}) {
			t.Errorf("arguments of %d bytes: results = %.50q, want a refusal and PING", length, got)
		}
	}
}
