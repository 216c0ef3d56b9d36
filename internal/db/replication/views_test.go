// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/replica"
)

type emptyCopy struct{ Copy }

func (emptyCopy) Limit(int64, string)            {}
func (emptyCopy) Keys() int                      { return 0 }
func (emptyCopy) Size() int64                    { return 0 }
func (emptyCopy) Fits(int64) error               { return cache.ErrMemory }
func (emptyCopy) CheckGrowth() error             { return nil }
func (emptyCopy) Export(*replica.FullSync) error { return nil }

type bulkLink struct{ fakeLink }

func (*bulkLink) Bulk(context.Context) (replica.Emit, func(bool) error) {
	return func(_, _ []byte) {}, func(bool) error { return nil }
}

// newHost returns a Replicator that has loaded the stored cluster membership, or has founded a new cluster if
// there is none.
func newHost(stored []byte, save func([]byte) error) *Replicator {
	o := newMember(Host{Record: stored, Save: save, MayFound: func() bool { return true }})
	o.reconcile()
	return o
}

// FuzzViews checks that the host's view of the cluster membership stays valid, whatever a peer sends.
func FuzzViews(f *testing.F) {
	const epoch = `"epoch":{"first":1,"process":1}`
	f.Add("\x01"+`{"views":true,"rules":{"id":2,"process":2,"sent":1}}`, "\x06"+`{"id":1,"cleared":true,`+epoch+`}`, "\x08\x01\x00\x01")
	f.Add("\x01"+`{"views":true,"claim":2,"rules":{"id":2,"process":2,"sent":1,"view":{"number":2,"primary":2,`+
		`"hosts":[{"id":2,"process":2,"current":true,"votes":true}],"epochs":[{"first":1,"process":1},{"first":2,"process":2}]}}}`,
		"\x05"+`{"view":{"number":1,`+epoch+`},"raft":"CAU="}`, "\x07\x01\x09")
	f.Fuzz(func(t *testing.T, a, b, c string) {
		o := newHost(nil, nil)
		defer o.tasks.Wait()
		defer o.close()
		o.Linked(fakePeer{2}, new(bulkLink), new(State))
		for _, message := range []string{a, b, c} {
			o.Receive(2, message)
			o.reconcile()
		}
		if err := o.View().Check(); err != nil || !o.HasView() {
			t.Fatal(err)
		}
	})
}

func FuzzRecord(f *testing.F) {
	newHost(nil, func(text []byte) error {
		f.Add(text)
		return nil
	})
	f.Fuzz(func(t *testing.T, text []byte) {
		decodeMark(string(text))
		o := newHost(text, nil)
		if err := o.View().Check(); err != nil || !o.HasView() {
			t.Fatal(err)
		}
	})
}

func TestRecorderOutlastsItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results, last := make(chan error, 1), ""
		r := recordWriter{beforeSave: func() {}, saved: func() {}, save: func(text []byte) error {
			last = string(text)
			return <-results
		}}
		began := time.Now()
		r.store(hostRecord{Version: 1}, time.Second)
		r.store(hostRecord{Version: 2}, time.Second)
		if time.Since(began) != time.Second || r.problem.Load() == nil || r.isSaved() {
			t.Fatalf("store on a hung disk took %v, want 1s and a reported problem", time.Since(began))
		}
		results <- errors.New("full")
		synctest.Wait()
		results <- nil
		r.close(time.Second)
		if !strings.Contains(last, `"version":2`) || r.problem.Load() != nil || !r.isSaved() {
			t.Errorf("the file has %s, want version 2 saved without a problem", last)
		}
	})
}

func TestRecordOutlastsABadByte(t *testing.T) {
	want := newHost(nil, nil).Views.recorder.latest
	for i := range want.encode() {
		text := want.encode()
		text[i] ^= 1
		if got, err := decodeRecord(text); !reflect.DeepEqual(got, want) {
			t.Fatalf("decodeRecord with byte %d corrupted = %+v, %v; want the original", i, got, err)
		}
	}
}

func TestGroupOfAWriterThatOutlastsItsTerm(t *testing.T) {
	o := newHost(nil, nil)
	o.Executor.Enter()
	o.Lead.endTerm()
	o.commandLock.Lock()
	o.Executor.Begin()
	o.Executor.Append(&cache.Change{Op: cache.RemoveAll}, "")
	if end := o.logEnd(); end != 0 {
		t.Errorf("an open group may be sent up to %d", end)
	}
	o.Executor.End()
	if end := o.logEnd(); end != 3 {
		t.Errorf("the log ends at %d, want 3", end)
	}
}
