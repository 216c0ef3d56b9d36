// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

// encode converts semicolon-separated commands to RESP.
func encode(lines string) string {
	var b strings.Builder
	for line := range strings.SplitSeq(lines, ";") {
		fmt.Fprintf(&b, "*%d\r\n", len(strings.Fields(line)))
		for word := range strings.FieldsSeq(line) {
			fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	return b.String()
}

func parse(stream string) (units []streamUnit, err error) {
	p := unitParser{in: respclient.NewReader(strings.NewReader(stream)), database: 4}
	for {
		u, err := p.next()
		if err != nil {
			return units, err
		}
		units = append(units, u)
	}
}

const someWrites = "set a 1; PING; multi; SELECT 2; DEL b; exec; INCR c; MULTI; INCR half"

func TestUnits(t *testing.T) {
	units, err := parse(encode(someWrites))
	const want = "[{[{4 SET [set a 1]}] false 27 0} {[] false 14 0} {[{2 DEL [DEL b]}] true 72 0} {[{2 INCR [INCR c]}] false 21 0}]"
	if got := fmt.Sprint(units); got != want || err != io.EOF {
		t.Errorf("parse = %s, %v; want %s, EOF", got, err, want)
	}
}

func TestMessagesAreNotApplied(t *testing.T) {
	units, _ := parse(encode("MULTI; PUBLISH news 1; INCR c; SPUBLISH news 2; EXEC"))
	if len(units) != 1 || len(units[0].writes) != 1 || units[0].writes[0].name != "INCR" {
		t.Errorf("parse = %v, want one transaction with only INCR", units)
	}
}

func TestLateWrites(t *testing.T) {
	const now = 5000
	for lines, late := range map[string]bool{
		"SET k v PXAT 4000; EXPIRE k 100":                           true,
		"SET k v PXAT 6000; EXPIRE k 100":                           false,
		"SET k v PXAT 4000; SET k w EX 100":                         false,
		"SET k v PXAT 4000; SET k w XX":                             true,
		"SET k v PX 4000; SET k w KEEPTTL; INCR k":                  true,
		"SET k v PX 4000; SET k w; INCR k":                          false,
		"SETEX k 4 v; PERSIST k; INCR k":                            false,
		"MSETEX 2 j v k v PXAT 4000; INCR k":                        true,
		"PEXPIREAT j 4000; RENAME j k; INCR k":                      true,
		"PEXPIREAT k 4000; RENAME k k; INCR k":                      true,
		"PEXPIREAT j 4000; COPY j k DB 0; DEL j; INCR k":            true,
		"PEXPIREAT k 4000; DEL k; INCR k":                           false,
		"HPEXPIREAT k 4000 FIELDS 1 f; HSET k other 1":              true,
		"HSETEX k PXAT 4000 FIELDS 1 f v; HDEL k f; HSET k f 1":     false,
		"HEXPIRE k 4 FIELDS 1 f; HEXPIRE k 9 FIELDS 1 g; HGET k f":  true,
		"HEXPIRE k 4 FIELDS 1 f; HEXPIRE k 9 FIELDS 1 g; HGET k g":  false,
		"HEXPIRE k 4 FIELDS 1 f; HEXPIRE k 9 NX FIELDS 1 f; HLEN k": true,
	} {
		units, _ := parse(encode("SELECT 0;" + lines))
		f := &streamApplier{importJob: &importJob{deadlines: newDeadlines()}}
		for i := 1; i < len(units); i++ {
			w := &units[i].writes[0]
			keys, _ := knownKeys(w)
			at := int64(0)
			if i == len(units)-1 {
				at = now
			}
			f.recordOutcome(&sentWrite{streamWrite: w, keys: keys}, at, at)
		}
		if f.stale.isWaiting[dbKey{0, "k"}] != late {
			t.Errorf("%s: stale keys = %v, want k stale = %v", lines, f.stale.waiting, late)
		}
	}
}

func TestStalenessSpreads(t *testing.T) {
	a, b, c := dbKey{key: "a"}, dbKey{key: "b"}, dbKey{key: "c"}
	s := staleKeys{fetched: map[dbKey]*rdb.Entry{a: nil}, offset: 10}
	if s.touch([]dbKey{b, c}) || !s.touch([]dbKey{a}) || len(s.waiting) > 0 {
		t.Errorf("waiting keys = %v, want none, because the current fetch covers these writes", s.waiting)
	}
	s.touch([]dbKey{a, b})
	s.touch([]dbKey{c, b})
	if !slices.Equal(s.waiting, []dbKey{a, b, c}) || s.dueBefore(10) || !s.dueBefore(11) {
		t.Errorf("waiting keys = %v, want a, b and c, due after offset 10", s.waiting)
	}
}

func FuzzStream(f *testing.F) {
	f.Add(encode(someWrites))
	f.Add(encode("HSETEX k PX 1 FIELDS 1 f v; MSETEX 1 k v EX 1; RESTORE k 1 x ABSTTL; COPY a b DB 1; SET k v EX; GETEX k"))
	f.Fuzz(func(t *testing.T, stream string) {
		units, _ := parse(stream)
		follower := &streamApplier{importJob: &importJob{deadlines: newDeadlines(), config: Config{Note: func(string) {}}}}
		var size int64
		for _, u := range units {
			size += u.size
			for _, w := range u.writes {
				if keys, ok := knownKeys(&w); ok {
					follower.recordOutcome(&sentWrite{streamWrite: &w, keys: keys}, 1, 1)
				}
			}
		}
		if size > int64(len(stream)) {
			t.Errorf("parsed %d bytes, more than the input has", size)
		}
	})
}

// copySnapshot stops exactly at the EOF mark or the announced length, even if the input arrives byte by byte.
func FuzzSnapshot(f *testing.F) {
	mark := strings.Repeat("0123456789", 4)
	f.Add("REDIS"+mark[:39]+"x", true)
	f.Add("", true)
	f.Add("REDIS", false)
	f.Fuzz(func(t *testing.T, file string, marked bool) {
		head, end := fmt.Sprint("$", len(file)), ""
		if marked {
			head, end = "$EOF:"+mark, mark
		}
		if marked && strings.Index(file+end, mark) != len(file) {
			t.Skip()
		}
		from := respclient.NewReader(iotest.OneByteReader(strings.NewReader(file + end + "writes")))
		var got bytes.Buffer
		err := copySnapshot(from, head, &got, func(_, _ int64) {})
		rest, _ := io.ReadAll(from)
		if err != nil || got.String() != file || string(rest) != "writes" {
			t.Errorf("snapshot = %q, rest = %q, error = %v; want %q followed by writes", &got, rest, err, file)
		}
	})
}
