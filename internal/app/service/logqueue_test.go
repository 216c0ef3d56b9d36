// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLogThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q := newLogQueue(w)
		q.onResume(func(n uint64) { fmt.Fprintf(q, "dropped %d\n", n) })
		const lineBytes, lines = 1 << 10, 1500
		for i := range lines {
			fmt.Fprintf(q, "%01023d\n", i)
		}
		const kept = logQueueBytes / lineBytes
		if got := q.dropped.Load(); got != lines-kept {
			t.Errorf("%d lines were dropped, want %d", got, lines-kept)
		}
		began := time.Now()
		q.flush()
		if took := time.Since(began); took != logStall {
			t.Errorf("the exit waited for %v, want logStall", took)
		}

		go func() {
			q.flush()
			w.Close()
		}()
		text, _ := io.ReadAll(r)
		var want strings.Builder
		for i := range kept {
			fmt.Fprintf(&want, "%01023d\n", i)
		}
		fmt.Fprintf(&want, "dropped %d\n", lines-kept)
		if string(text) != want.String() {
			t.Errorf("the reader got %d bytes, which end in %q", len(text), text[max(len(text)-40, 0):])
		}
	})
}

type slowWriter struct{ strings.Builder }

func (w *slowWriter) Write(b []byte) (int, error) {
	time.Sleep(logStall / 2)
	return w.Builder.Write(b)
}

func TestLastLinesReachASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w slowWriter
		q := newLogQueue(&w)
		for i := range 5 {
			fmt.Fprint(q, i)
		}
		q.flush()
		if got := w.String(); got != "01234" {
			t.Errorf("log = %q, want 01234", got)
		}
	})
}

func TestLogWhoseReaderHasGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		r.Close()
		q := newLogQueue(w)
		q.onResume(func(uint64) { t.Error("the log is said to flow") })
		fmt.Fprint(q, "a")
		fmt.Fprint(q, "b")
		q.flush()
		if got := q.dropped.Load(); got != 2 {
			t.Errorf("%d lines were dropped, want 2", got)
		}
	})
}
