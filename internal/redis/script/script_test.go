// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"lateral/internal/redis/wire"
	"lateral/internal/testutil/lab"
)

// A host is a fake Host that returns the same raw reply to every command.
type host string

func (h host) Call([][]byte) []byte                { return []byte(h) }
func (host) NoteUndetermined()                     {}
func (host) Log(int, string)                       {}
func (host) Allows([][]byte) (allowed, valid bool) { return true, true }

func (host) UseVariables(func(bool)) (uint64, error) { return 0, nil }

func (host) Poll(time.Duration) int { return 0 }

func run(t testing.TB, text string, h host, argv ...string) string {
	return runOn(t, h, text, argv...)
}

func runOn(t testing.TB, h Host, text string, argv ...string) string {
	s, err := Compile([]byte(text))
	if err != nil {
		return "-" + err.Error()
	}
	var args [][]byte
	for _, a := range argv {
		args = append(args, []byte(a))
	}
	r := new(Run).Prepare(s, h, nil, args)
	var w wire.Writer
	r.Do(&w, time.Hour)
	return string(w.B)
}

// Scripts that use excessive memory or nesting, or call functions outside the sandbox, do not crash
// the interpreter. Each case lists its acceptable replies, separated by "|".
func TestLimits(t *testing.T) {
	lab.Slow(t)
	defer func(n uint64) { maxMemory = n }(maxMemory)
	maxMemory = 8 << 20
	for text, want := range map[string]string{
		`local s = "x" while true do s = s .. s end`:                                       "string too large|not enough memory",
		`return ("x"):rep(1e9)`:                                                            "string too large|not enough memory",
		`return (("x"):rep(1e6):gsub("x", ("y"):rep(1e6)))`:                                "string too large|not enough memory",
		`return (("x"):rep(1e6):gsub("x", function() return ("y"):rep(1000) end))`:         "string too large|not enough memory",
		`local t = {} for i = 1, 1000 do t[i] = ("x"):rep(1e6) end return table.concat(t)`: "too large|not enough memory",
		`local t = {} while true do t[#t + 1] = {} end`:                                    "not enough memory",
		`local t = {} while true do t[#t + 1] = tostring(#t) end`:                          "not enough memory",
		`return {unpack({}, 1, 1e8)}`:                                                      "overflow|too many",
		`local t = {} t[1] = t return t`:                                                   "that contains itself",
		`return ` + strings.Repeat("(", 5000) + "1" + strings.Repeat(")", 5000):            ":1|too many syntax levels|Error compiling",
		`return ` + strings.Repeat("{", 5000) + strings.Repeat("}", 5000):                  "too many syntax levels|Error compiling",
		strings.Repeat("do ", 5000) + strings.Repeat("end ", 5000):                         "too many syntax levels",
		`return cmsgpack.unpack(("\145"):rep(5000) .. "\1")`:                               "too many nested",
		`print("x")`:                   "nonexistent global variable 'print'",
		`return os.time()`:             "attempt to call",
		`return dofile("/etc/passwd")`: "nonexistent global variable 'dofile'",
		`local function f(...) return f(unpack({}, 1, 9), ...) .. 1 end f()`: "stack overflow|not enough memory",
		`return #string.format("%999999999d", 1)`:                            "",
	} {
		runtime.GC() // the memory limit is relative to the heap goal of the next collection
		got := run(t, text, "")
		ok := false
		for part := range strings.SplitSeq(want, "|") {
			ok = ok || strings.Contains(got, part)
		}
		if !ok {
			t.Errorf("%.80s: %.200q, want %s", text, got, want)
		}
	}
}

// The interpreter does not retain tables, closures and strings that a script no longer references.
func TestGarbageIsNotCounted(t *testing.T) {
	s, err := Compile([]byte(`redis.call('x') local kept = {}
		for i = 1, 32 do local t = {('x'):rep(2^19)} local function f() return t end end
		for i = 1, 2000 do kept[i] = 'k' .. i for j = 1, 20 do local dropped = ARGV[1] .. j end end
		redis.call('x')`))
	if err != nil {
		t.Fatal(err)
	}
	var h heapHost
	new(Run).Prepare(s, &h, nil, [][]byte{make([]byte, 200)}).Do(new(wire.Writer), 0)
	if len(h.live) != 2 || h.live[1] > h.live[0]+4<<20 {
		t.Errorf("live heap before and after = %d, want at most 4 MiB of growth", h.live)
	}
}

// A heapHost records the live heap at each command.
type heapHost struct {
	host
	live []uint64
}

func (h *heapHost) Call([][]byte) []byte {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	h.live = append(h.live, stats.HeapAlloc)
	return []byte(":1\r\n")
}

// In a reused interpreter, closures, tables, short strings and conversions do not allocate.
func TestRunsReuseMemory(t *testing.T) {
	s, err := Compile([]byte(`local job = cjson.decode(ARGV[1])
		local function key(id) return KEYS[1] .. job.name .. id end
		return redis.call('hset', key(7), 1.5, cjson.encode(cmsgpack.unpack(cmsgpack.pack(job))))`))
	if err != nil {
		t.Fatal(err)
	}
	const answer = "*2\r\n$4\r\nname\r\n+OK\r\n"
	args := [][]byte{[]byte(`{"name":"mail","tries":[1,2]}`)}
	var w wire.Writer
	least := math.Inf(1)
	for range 50 { // take the best run, since the pool or a descheduled run may discard the interpreter
		least = min(least, testing.AllocsPerRun(1, func() {
			w.B = w.B[:0]
			new(Run).Prepare(s, host(answer), args, args).Do(&w, 0)
		}))
	}
	if string(w.B) != answer || least > 2 { // one allocation for the Run, and one for the host's reply
		t.Errorf("reply = %q with %v allocations, want %q with at most 2", w.B, least, answer)
	}
}

// The JSON and MessagePack decoders enforce the memory limit while they decode input that expands to many times
// its size.
func TestDecodersAreMetered(t *testing.T) {
	lab.Slow(t)
	defer func(n uint64) { maxMemory = n }(maxMemory)
	maxMemory = 8 << 20
	for _, c := range []struct{ name, call, in string }{
		{"arrays", "cjson.decode", "[" + strings.Repeat("[1],", 1<<20) + "?"},
		{"objects", "cjson.decode", "[" + strings.Repeat(`{"a":1},`, 1<<19) + "?"},
		{"packed arrays", "cmsgpack.unpack", strings.Repeat("\x91\x01", 1<<20) + "\xc1"},
		{"large integer keys", "cmsgpack.unpack", strings.Repeat("\x81\xce\x00\x3f\x00\x00\x01", 1<<19) + "\xc1"},
	} {
		runtime.GC() // the memory limit is relative to the heap goal of the next collection
		// Each input ends with a syntax error, which the decoder reaches only if it ignores the memory limit.
		if got := run(t, "return "+c.call+"(ARGV[1])", "", c.in); !strings.Contains(got, "not enough memory") {
			t.Errorf("%s: reply = %.200q, want a memory error", c.name, got)
		}
	}
}

// The time limit stops endless loops, and also single library calls that run for a long time.
func TestEnds(t *testing.T) {
	for _, text := range []string{
		`return string.find(("a"):rep(1500), ("a*"):rep(5) .. "b")`,
		`return ("a"):rep(1500):match(("a-"):rep(5) .. "b")`,
		`return ("a"):rep(1500):gsub(("a*"):rep(5) .. "b", "")`,
		`for _ in ("a"):rep(1500):gmatch(("a*"):rep(5) .. "b") do end`,
		`local t = {} for i = 1, 40 do t = {t, t} end return cjson.encode(t)`,
		`local t = {} for i = 1, 15 do t = {t, t, t, t} end return cmsgpack.pack(t)`,
		`return struct.size(("b"):rep(1e6) .. "?")`,
		`while true do pcall(function() end) end`,
		`while true do end`,
		`repeat until false`,
		`for i = 1, math.huge do end`,
		`for _ in type, 1 do end`,
		`local function f() return f() end f()`,
		`while true do pcall(function() while true do end end) end`,
		`local function f() while true do end end xpcall(f, f) return 1`,
		`table.insert({}, -2^31, 1)`,
	} {
		s, err := Compile([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		var w wire.Writer
		new(Run).Prepare(s, host(""), nil, nil).Do(&w, time.Millisecond)
		if !strings.Contains(string(w.B), "it ran for too long") {
			t.Errorf("%s = %q, want a timeout error", text, w.B)
		}
	}
}

// FuzzScript: no script makes the process crash.
func FuzzScript(f *testing.F) {
	for _, s := range []string{`return 1`, `return redis.call("x")[1]`, `return cjson.encode(cjson.decode(ARGV[1]))`, `return {cmsgpack.unpack(ARGV[1])}`,
		`return {struct.unpack("Lc0>h", ARGV[1])}`, `return ("a"):gsub(".", ARGV[1])`, "goto x ::x::", `return setmetatable({}, {__concat = 1}) .. 1`} {
		f.Add(s, `{"a":[1,null]}`)
	}
	f.Fuzz(func(t *testing.T, text, arg string) {
		s, err := Compile([]byte(text))
		if err != nil {
			return
		}
		r := new(Run).Prepare(s, host("*2\r\n$1\r\nx\r\n:1\r\n"), nil, [][]byte{[]byte(arg)})
		var w wire.Writer
		r.Do(&w, 100*time.Millisecond)
		if len(w.B) == 0 {
			t.Errorf("%q has no answer", text)
		}
	})
}

// BenchmarkRun measures the interpreter alone: commands are answered by a constant.
func BenchmarkRun(b *testing.B) {
	for _, c := range []struct{ name, text, want string }{
		{"empty", `return 1`, ":1\r\n"},
		{"limiter", `local n = redis.call("incr", KEYS[1]) if n == 1 then redis.call("expire", KEYS[1], ARGV[1]) end return n`, ":1\r\n"},
		{"json", `return cjson.decode(cjson.encode({tags = {"a", "b"}, ttl = ARGV[1] + 0})).ttl`, ":60\r\n"},
		{"loop1000", `local n = 0 for i = 1, 1000 do n = n + i end return n`, ":500500\r\n"},
	} {
		b.Run(c.name, func(b *testing.B) {
			s, err := Compile([]byte(c.text))
			if err != nil {
				b.Fatal(err)
			}
			keys, args := [][]byte{[]byte("key")}, [][]byte{[]byte("60")}
			var w wire.Writer
			b.ReportAllocs()
			for b.Loop() {
				w.B = w.B[:0]
				r := new(Run).Prepare(s, host(":1\r\n"), keys, args)
				r.Do(&w, time.Minute)
			}
			if string(w.B) != c.want {
				b.Errorf("reply = %q, want %q", w.B, c.want)
			}
		})
	}
}
