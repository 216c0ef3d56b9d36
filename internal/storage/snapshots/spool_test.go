// SPDX-License-Identifier: Apache-2.0

//go:build ci

package snapshots

import (
	"fmt"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

func TestSpoolFallsBackToMemoryWithinItsBudget(t *testing.T) {
	budget := store.NewBudget(func() int64 { return 0 })
	budget.SetLimit(1 << 20)
	s := NewSpool(t.TempDir(), 0, budget)
	value := func(i int) string { return strings.Repeat(fmt.Sprintf("%10d", i), 100) }
	added := 0
	add := func(n int) (err error) {
		for end := added + n; added < end && err == nil; added++ {
			s.Add(&cache.Element{Key: fmt.Sprint(added), Value: cache.Value{Bytes: value(added)}, Attr: &cache.DefaultAttributes})
			err = s.Flush()
		}
		return err
	}
	if err := add(2000); err != nil || budget.Used() != 0 {
		t.Fatalf("spool with a working file uses %d bytes of memory, error %v; want 0", budget.Used(), err)
	}
	s.failure = cache.ErrFull
	if err := add(300); err != nil {
		t.Fatal(err)
	}
	read := 0
	err := s.Each(func(e *cache.Element) bool {
		read++
		return e.Value.Bytes == value(read-1)
	})
	if err != nil || read != added {
		t.Errorf("Each read %d elements, want %d; error %v", read, added, err)
	}
	if add(700) == nil {
		t.Error("the spool filled the memory budget without an error")
	}
	s.Close()
	if budget.Used() != 0 {
		t.Errorf("budget in use after Close = %d, want 0", budget.Used())
	}
}
