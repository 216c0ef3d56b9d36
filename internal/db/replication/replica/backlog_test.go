// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
)

func FuzzBacklog(f *testing.F) {
	f.Add("value", uint(0))
	f.Add("12345678\x01\x01r\x05", uint(45))
	f.Fuzz(func(t *testing.T, text string, damaged uint) {
		old := NewLog(changelog.New(1, 0))
		from, _ := old.Position()
		old.Append(&cache.Change{Op: cache.Put, Region: "r", Element: cache.Element{Key: "k", Value: cache.Value{Bytes: text}, Attr: &cache.DefaultAttributes, Stamp: cache.StampAt(5, 1)}}, "")
		end, _ := old.Position()
		resumes := func(backlog []byte) bool {
			l := NewLog(changelog.New(2, 0))
			l.Reset(end, false)
			l.ReadBacklog(string(backlog))
			_, err := l.Resume(1, from)
			return err == nil
		}
		var file bytes.Buffer
		old.WriteBacklog(&file, true)
		if !resumes(file.Bytes()) {
			t.Error("the record is missing")
		}
		other := append(positionKey(end), text...)
		resumes(binary.BigEndian.AppendUint64(other, xxh3.Hash(other)))
		other = bytes.Clone(file.Bytes())
		other[damaged%uint(len(other))]++
		if resumes(other) {
			t.Error("a damaged backlog is used")
		}
		end.Time++
		if resumes(file.Bytes()) {
			t.Error("the backlog of another position is used")
		}
	})
}
