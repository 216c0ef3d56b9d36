// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"slices"
	"strings"
	"testing"
)

func FuzzEntries(f *testing.F) {
	f.Add(string(AppendEntries(nil, []Entry{{"a", "1", false, 7}, {"a", "2", false, 7}, {"a", "2", true, 7}, {"b", "", true, 1}})))
	f.Fuzz(func(t *testing.T, text string) {
		DecodeFile([]byte(text))
		New(Config{}).Serve([]byte(text))
		entries, err := DecodeEntries(text)
		if err != nil {
			return
		}
		file := encodeFile(entries)
		read, err := DecodeFile(file)
		slices.Reverse(read)
		if err != nil || !slices.Equal(New(Config{Entries: entries}).Entries(), New(Config{Entries: read}).Entries()) {
			t.Errorf("%v gives another store in reverse: %v", entries, err)
		}
		file[len(text)] ^= 1
		if _, err := DecodeFile(file); err == nil {
			t.Error("a damaged file is read")
		}
	})
}

func TestFullStoreRefusesOnlyGrowth(t *testing.T) {
	s, half := New(Config{}), strings.Repeat("x", MaxBytes/2)
	s.Merge(Change{Entries: []Entry{{"a", half, false, 1 << 60}, {"b", half, false, 1}}})
	if _, err := s.put(new(Lock), []Entry{{Name: "c"}}, false); err != ErrFull || len(s.All("")) != 2 {
		t.Errorf("adding to a full store = %v, want ErrFull", err)
	}
	if _, err := s.put(new(Lock), []Entry{{Name: "a", Unset: true}}, false); err != nil || s.Entries()[0].Version <= 1<<60 {
		t.Errorf("unsetting an entry of a host whose clock is ahead: %v", err)
	}
}

func TestRetiredSettingIsDroppedFromTheFile(t *testing.T) {
	kept := Entry{Name: "config/timeout", Value: "900", Version: 8}
	got, err := DecodeFile(encodeFile([]Entry{{Name: "config/takeover-after", Value: "10s", Version: 7}, kept}))
	if err != nil || !slices.Equal(got, []Entry{kept}) {
		t.Errorf("DecodeFile = %v, %v; want only %v", got, err, kept)
	}
}
