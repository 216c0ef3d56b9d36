// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"lateral/internal/testutil/redistest"
)

var update = flag.Bool("update", false, "have real servers write the files in testdata")

// fixtures maps each RDB file in testdata to the server that produced it from fixtureCommands. The "plain"
// file was written with compact encodings disabled for hashes, sets and sorted sets.
var fixtures = map[string]func(testing.TB, ...string) *redistest.Server{
	"redis6": redistest.Redis6.Start, "redis7": redistest.Start, "redis74": redistest.Redis74.Start, "redis8": redistest.Redis8.Start,
	"valkey9": redistest.Valkey9.Start, "redis8plain": redistest.Redis8.Start,
}

const integers = "0 12 -1 127 128 -4096 4096 -32769 8388608 -2147483649 9223372036854775807"

var (
	long            = strings.Repeat("compressible", 1400)
	fixtureCommands = []string{
		"SET text anna PXAT 4000000000000", "SET small -7", "SET medium 300", "SET large 70000", "SET long " + long,
		"RPUSH list a " + integers + " " + long[:100] + " " + long[:5000] + " " + long + " z",
		"SADD shorts 1 -2", "SADD longs 1 9223372036854775807", "SADD set a b", "ZADD sorted -inf low 1.5 mid 3 high",
		"HSET hash a 1 b two", "HPEXPIREAT hash 4000000000123 FIELDS 1 b",
		"XADD stream 5-9 a 1", "XADD stream 6-0 b 2 c 3", "XADD stream 7-0 a 3", "XADD stream 8-0 a 4", "XDEL stream 7-0",
		"XGROUP CREATE stream g 0", "XCLAIM stream g c 0 6-0 TIME 1000 RETRYCOUNT 3 FORCE", "SELECT 3", "SET other db",
		`FUNCTION LOAD "#!lua name=lib\nredis.register_function('f', function() return 1 end)"`,
	}
)

func writeFixture(t *testing.T, name string) {
	var args []string
	if strings.HasSuffix(name, "plain") {
		args = strings.Fields("--hash-max-listpack-entries 0 --zset-max-listpack-entries 0 --set-max-listpack-entries 0 " +
			"--set-max-intset-entries 0 --list-max-listpack-size 1 --maxmemory-policy allkeys-lfu")
	}
	s := fixtures[name](t, args...)
	s.Pipe(append(fixtureCommands, "SAVE")...)
	file, err := os.ReadFile(filepath.Join(s.Dir, "dump.rdb"))
	if err == nil {
		err = os.WriteFile("testdata/"+name+".rdb", file, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func fixture(t testing.TB, name string) []byte {
	file, err := os.ReadFile("testdata/" + name + ".rdb")
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func readAll(from io.Reader) (all []Entry, r *Reader, err error) {
	r = NewReader(from)
	for {
		e, err := r.Next()
		if err == io.EOF {
			return all, r, nil
		}
		if err != nil {
			return all, r, err
		}
		all = append(all, e)
	}
}

// show formats a value. It omits the timestamps of stream consumers, which vary between runs.
func show(v Value) string {
	if v.Stream != nil {
		g := v.Stream.Groups[0]
		return fmt.Sprint(v.Stream.Entries, v.Stream.LastID, v.Stream.MaxDeleted, v.Stream.Added, " ", g.Name, g.Pending, g.Consumers[0].Name)
	}
	var words []string
	for _, m := range v.Members {
		words = append(words, m.Name+[]string{SortedSet: fmt.Sprint("=", m.Score), Hash: fmt.Sprint("=", m.Value, "@", m.Expires)}[v.Kind])
	}
	if v.Kind != List {
		slices.Sort(words)
	}
	return v.Text + strings.Join(words, " ")
}

func TestFilesOfRealServers(t *testing.T) {
	for name := range fixtures {
		t.Run(name, func(t *testing.T) {
			if *update {
				writeFixture(t, name)
			}
			entries, r, err := readAll(iotest.OneByteReader(bytes.NewReader(fixture(t, name))))
			if err != nil {
				t.Fatal(err)
			}
			const stream = "[{{5 9} [a 1]} {{6 0} [b 2 c 3]} {{8 0} [a 4]}] {8 0} %s g[{{6 0} c 1000 3}]c"
			want := map[string]string{
				"0 text 4000000000000": "anna", "0 small 0": "-7", "0 medium 0": "300", "0 large 0": "70000", "0 long 0": long,
				"0 list 0":   "a " + integers + " " + long[:100] + " " + long[:5000] + " " + long + " z",
				"0 shorts 0": "-2 1", "0 longs 0": "1 9223372036854775807", "0 set 0": "a b", "0 sorted 0": "high=3 low=-Inf mid=1.5",
				"0 hash 0": "a=1@0 b=two@0", "0 stream 0": fmt.Sprintf(stream, "{7 0} 4"), "3 other 0": "db",
			}
			libraries := 1
			if r.Version() == Redis6 {
				want["0 stream 0"], libraries = fmt.Sprintf(stream, "{0 0} 3"), 0
			}
			if r.Version().HoldsFieldTTLs() {
				want["0 hash 0"] = "a=1@0 b=two@4000000000123"
			}
			for _, e := range entries {
				key := fmt.Sprint(e.Database, " ", e.Key, " ", e.Expires)
				if got := show(e.Value); got != want[key] {
					t.Errorf("key %s has the unexpected value %.300s", key, got)
				}
			}
			if len(entries) != len(want) || len(r.Notes()) > 0 || len(r.Libraries()) != libraries {
				t.Errorf("%d keys, notes %q, libraries %q", len(entries), r.Notes(), r.Libraries())
			}
		})
	}
}

func sealed(body string, version Version) []byte {
	b := binary.LittleEndian.AppendUint16([]byte(body), uint16(version))
	return binary.LittleEndian.AppendUint64(b, updateSum(0, b))
}

// payloads lists DUMP payloads with uncommon encodings or invalid contents, each with its expected value or
// error.
var payloads = []struct {
	body    string
	version Version
	want    string
}{
	{"\x09\x0d\x02\x01a\x01\x02bxx\x01c\x00\x00\xff", 3, "a=b@0 c=@0"},
	{"\x0a\x10\x10\x00\x00\x00\x0d\x00\x00\x00\x02\x00\x00\x01a\x03\xf3\xff", 6, "a 2"},
	{"\x03\x02\x01a\x031.5\x01b\xfe", 7, "a=1.5 b=+Inf"},
	{"\x16\x01\x07\x01a\x01b", Redis74, "a=b@7"},
	{"\x16\x01\x01a\x01b\x07\x00\x00\x00\x00\x00\x00\x00", Valkey9, "a=b@7"},
	{"\x12\x01\x01\x01a", Redis7, "a"},
	{"\x07\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\x00", 14, "the module type vectorset is not supported"},
	{"\x1c\x01\x00\x00\x03\x01x", 14, "the array type of Redis 8.8 is not supported"},
	{"\x17\x00", Valkey9, "type 23 of Valkey's RDB version 80 is not supported"},
	{"\x00\x01a", 40, ErrPayload.Error()},
	{"\x00\x01ab", Redis6, "damaged: the payload is not one value"},
	{"\x02\x00", Redis6, "damaged: the payload is not one value"},
	{"\x02\x02\x01a\x01a", Redis6, `damaged: member "a" occurs twice`},
	{"\x03\x01\x01a\xfd", Redis6, `damaged: member "a" has no valid score or TTL`},
	{"\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01a", Redis6, "damaged: it is truncated"},
	{"\x00\x80\x03\xff\xff\xffa", Redis6, "damaged: it is truncated"},
	{"\x00\x80\xff\xff\xff\xffa", Redis6, "the value is too large: more than 64 MiB in one piece"},
	{"\x00\xc3\x02\x80\x03\xff\xff\xff\x00a", Redis6, "damaged: a compressed string is not valid"},
	{"\x00\xc3\x02\x03\x20\x05", Redis6, "damaged: a compressed string is not valid"},
}

func TestPayloads(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, p := range payloads {
		v, err := DecodePayload(sealed(p.body, p.version), MaxWhole)
		got := show(v)
		if err != nil {
			got = err.Error()
		}
		if got != p.want {
			t.Errorf("%q: %s, want %s", p.body, got, p.want)
		}
	}
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; grown > 1<<20 {
		t.Errorf("decoding allocated %d bytes, want at most 1 MiB", grown)
	}
}

// The field names in a stream node's header count towards the size limit once for each entry that uses them.
func TestSmallStreamCannotGrowWithoutBound(t *testing.T) {
	s := &StreamValue{LastID: ID{1, nodeEntries}}
	name := strings.Repeat("n", 1<<20)
	for seq := range uint64(nodeEntries) {
		s.Entries = append(s.Entries, StreamEntry{ID{1, seq}, []string{name, ""}})
	}
	o := encoder{b: []byte{typeStream, 1, idSize}}
	o.rawID(s.Entries[0].ID)
	o.text(string(packNode(new(listpackWriter), s.Entries)))
	if _, err := DecodePayload(sealed(string(o.b), Redis6), MaxWhole); !errors.Is(err, ErrTooLarge) {
		t.Errorf("decoding a payload of %d bytes: %v, want ErrTooLarge", len(o.b), err)
	}
}

func TestEveryDamageIsFound(t *testing.T) {
	file := fixture(t, "redis8")
	r := NewReader(nil)
	check := func(damaged []byte, what string, at int) {
		*r = Reader{in: decoder{from: bytes.NewReader(damaged), buf: r.in.buf[:0]}}
		var err error
		for err == nil {
			_, err = r.Next()
		}
		if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrTooLarge) {
			t.Fatalf("%s at byte %d: %v", what, at, err)
		}
	}
	for at := 0; at < len(file); at += 3 {
		check(file[:at], "cut", at)
		flipped := bytes.Clone(file)
		flipped[at] ^= 1 << (at % 8)
		check(flipped, "changed", at)
	}
}

func TestWrittenFileIsReadAsItWas(t *testing.T) {
	stream := &StreamValue{LastID: ID{math.MaxUint64, 5}, MaxDeleted: ID{3, 3}, Added: 999, Groups: []Group{{
		Name: "g", Read: UnknownRead, Pending: []Pending{{ID{1, 2}, "c", 7, 2}}, Consumers: []Consumer{{"c", 8, 6}, {"idle", 9, -1}},
	}}}
	for i := range 350 { // includes the sizes at which a listpack element's length needs another byte
		size := []int{0, 63, 64, 125, 126, 4095, 4096, 16377, 16378, 16379}[max(i-340, 0)]
		stream.Entries = append(stream.Entries, StreamEntry{ID{uint64(1 + i*i*i), uint64(900 - i)}, []string{fmt.Sprint(i / 3), long[:size]}})
	}
	entries := []Entry{
		{Key: "", Value: Value{Text: strings.Repeat(long, 40)}},
		{Database: 70, Key: "h", Expires: 5, Value: Value{Kind: Hash, Members: []Member{{Name: "a"}, {Name: "b", Value: "c", Expires: 9}}}},
		{Key: "s", Value: Value{Kind: Stream, Stream: stream}},
	}
	for _, version := range []Version{Redis74, Valkey9} {
		var file bytes.Buffer
		w := NewWriter(&file, version, 0)
		for i := range entries {
			if err := w.Write(&entries[i]); err != nil {
				t.Fatal(err)
			}
		}
		w.Close()
		if got, _, err := readAll(&file); err != nil || !reflect.DeepEqual(got, entries) {
			t.Errorf("version %d differs: %v", version, err)
		}
	}
	if err := NewWriter(io.Discard, Valkey8, 0).Write(&entries[1]); !errors.Is(err, ErrFieldTTLs) {
		t.Errorf("writing field TTLs in version 11: %v, want ErrFieldTTLs", err)
	}
}

func TestVersionOf(t *testing.T) {
	for versions, want := range map[[2]string]Version{
		{"", ""}: 0, {"6.2.6", ""}: Redis6, {"7.0.15", ""}: Redis7, {"7.2.0", ""}: Valkey8, {"8.0.1", ""}: Redis74,
		{"7.2.4", "8.1.0"}: Valkey8, {"7.2.4", "9.0.0"}: Valkey9,
	} {
		if got := VersionOf(versions[0], versions[1]); got != want {
			t.Errorf("VersionOf(%q) = %d, want %d", versions, got, want)
		}
	}
}

// checkRewritten checks that a value which was accepted can be written, and is accepted again.
func checkRewritten(t *testing.T, v *Value) {
	payload, err := Payload(v, Redis74)
	if err != nil {
		t.Fatal(err)
	}
	again, err := DecodePayload(payload, MaxWhole)
	if !errors.Is(err, ErrTooLarge) && (err != nil || !reflect.DeepEqual(&again, v)) {
		t.Fatalf("%+v became %+v: %v", v, again, err)
	}
}

func FuzzFile(f *testing.F) {
	for name := range fixtures {
		f.Add(fixture(f, name))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		entries, r, err := readAll(bytes.NewReader(file))
		if err == nil {
			r.CheckEnd()
		}
		for i := range entries {
			checkRewritten(t, &entries[i].Value)
		}
	})
}

func FuzzPayload(f *testing.F) {
	for _, p := range payloads {
		f.Add(p.body, byte(p.version))
	}
	entries, _, _ := readAll(bytes.NewReader(fixture(f, "redis8")))
	for _, e := range entries {
		payload, _ := Payload(&e.Value, Redis74)
		f.Add(string(payload[:min(len(payload)-trailerSize, 1000)]), byte(Redis74))
	}
	f.Fuzz(func(t *testing.T, body string, version byte) {
		OpenPayload(sealed(body, Version(version)), MaxWhole)
		if v, err := DecodePayload(sealed(body, Version(version)), MaxWhole); err == nil {
			checkRewritten(t, &v)
		}
	})
}
