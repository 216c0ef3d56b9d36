// SPDX-License-Identifier: Apache-2.0

package link

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// counted is a reader that counts the bytes read.
type counted struct {
	io.Reader
	n atomic.Int64
}

func (c *counted) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.n.Add(int64(n))
	return n, err
}

// The read-ahead buffer returns exactly the bytes that arrived, however they were split, followed
// by EOF.
func TestReadAheadPreservesBytes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	want := make([]byte, 5<<20)
	for i := range want {
		want[i] = byte(rng.Uint32())
	}
	for _, most := range []int{1, 900, 5000, 1 << 20} {
		ours, theirs := net.Pipe()
		var used atomic.Int64
		a, stop := readAhead(ours, &used)
		go func() {
			for b := want; len(b) > 0; {
				n, _ := theirs.Write(b[:min(len(b), 1+rng.IntN(most))])
				b = b[n:]
				if most == 1 && len(b) < len(want)-20_000 {
					b = nil
				}
			}
			theirs.Close()
		}()
		var got []byte
		b := make([]byte, 3000)
		for {
			n, err := a.read(b[:1+len(got)%len(b)], time.Time{})
			got = append(got, b[:n]...)
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(got, want[:len(got)]) || most > 1 && len(got) != len(want) {
			t.Errorf("in pieces of up to %d: %d bytes, not those that were sent", most, len(got))
		}
		ours.Close()
		stop()
		if n := used.Load(); n != 0 {
			t.Errorf("%d bytes are still counted", n)
		}
	}
}

// An unread connection buffers no more than its limit, and resumes after a read. A new connection
// gets the minimum buffer even when the shared budget is exhausted.
func TestReadAheadIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var used atomic.Int64
		open := func() (*readAheadBuffer, *counted, func()) {
			ours, theirs := net.Pipe()
			in := &counted{Reader: ours}
			a, stop := readAhead(in, &used)
			go func() {
				for b := make([]byte, 1<<20); ; {
					if _, err := theirs.Write(b); err != nil {
						return
					}
				}
			}()
			return a, in, func() { ours.Close(); theirs.Close(); stop() }
		}
		a, in, end := open()
		synctest.Wait()
		if n := in.n.Load(); n < maxReadAhead-2*maxChunkSize || n > maxReadAhead+maxChunkSize || used.Load() > maxReadAhead+maxChunkSize {
			t.Errorf("one connection holds %d bytes, %d are counted; want about maxReadAhead", n, used.Load())
		}
		_, second, end2 := open()
		synctest.Wait()
		if n := second.n.Load(); n < minReadAhead/2 || n > minReadAhead+maxChunkSize {
			t.Errorf("a second connection holds %d bytes, want about minReadAhead", n)
		}
		before := in.n.Load()
		for taken := 0; taken < 4<<20; {
			n, err := a.read(make([]byte, 64<<10), time.Time{})
			if taken += n; err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if more := in.n.Load() - before; more < 3<<20 {
			t.Errorf("after 4 MiB were taken, %d more bytes were read, want at least 3 MiB", more)
		}
		end()
		end2()
		if n := used.Load(); n != 0 {
			t.Errorf("%d bytes are still counted", n)
		}
	})
}

// A read times out exactly at its deadline, and later reads still get the data and EOF.
func TestReadAheadDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		var used atomic.Int64
		a, stop := readAhead(ours, &used)
		began := time.Now()
		if n, err := a.read(make([]byte, 10), began.Add(time.Minute)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != time.Minute {
			t.Errorf("read = %d, %v after %v, want a timeout after 1m", n, err, time.Since(began))
		}
		go theirs.Write([]byte("late"))
		b := make([]byte, 10)
		if n, err := a.read(b, time.Time{}); string(b[:n]) != "late" || err != nil {
			t.Errorf("read = %q, %v, want late", b[:n], err)
		}
		theirs.Close()
		if _, err := a.read(b, time.Time{}); err != io.EOF {
			t.Error(err)
		}
		ours.Close()
		stop()
	})
}
