// SPDX-License-Identifier: Apache-2.0

package script

import (
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"lateral/internal/redis/wire"
)

// A heapLimit is a Heap that limits the heap and stacks of the test process to a number of bytes.
type heapLimit uint64

func (limit heapLimit) Reserve(bytes int) error {
	for range 2 {
		if used, _ := readMemory(); used+uint64(bytes) <= uint64(limit) {
			return nil
		}
		runtime.GC()
	}
	return ErrMemory
}

// runCounted runs a script under a memory limit, and returns its reply and the MiB that it allocated.
func runCounted(t *testing.T, limit heapLimit, text string) (reply string, allocated uint64) {
	s, err := Compile([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	r := new(Run).Prepare(s, host(""), nil, nil)
	r.Heap = limit
	var w wire.Writer
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	r.Do(&w, 0)
	runtime.ReadMemStats(&after)
	return string(w.B), (after.TotalAlloc - before.TotalAlloc) >> 20
}

// Scripts whose live data fits within the memory limit succeed, even if their total allocations,
// including garbage, exceed it.
func TestFreeMemoryIsUsable(t *testing.T) {
	for _, text := range []string{
		`local t = {} for i = 1, 750000 do t[i] = i end for i = 1, 200 do ('x'):rep(2^18) end return #t > 0`,
		`local t = {} for i = 1, 100000 do t[i] = {i, i} end return #t > 0`,
		`local t = {} for i = 1, 250000 do t[-i] = i end return t[-1]`,
	} {
		if got, _ := runCounted(t, 38<<20, text); got != ":1\r\n" {
			t.Errorf("%s = %q, want :1", text, got)
		}
	}
}

// A single library call cannot bypass the memory limit by producing a result much larger than its arguments.
func TestOneCallStaysWithinMemory(t *testing.T) {
	const setup = `local s, many = ('\0'):rep(2^20), {} for i = 1, 60 do many[i] = s end `
	const short = "not enough memory"
	for _, c := range []struct {
		text, want string
		most       uint64 // allocation limit in MiB, including garbage
	}{
		{`redis.log(0, unpack(many)) return 1`, ":1", 2},
		{`return redis.acl_check_cmd(unpack(many))`, ":1", 2},
		{`return #{cmsgpack.unpack(('\129\206\0\63\0\0\1'):rep(2))}`, ":2", 2}, // tables with one large index
		{`local function f() return ` + strings.Repeat("not ", 900) + `f() end f()`, short, 4},
		{`return #('%q'):format(s:rep(8))`, short, 64},
		{`return #table.concat(many, s)`, short, 64},
		{`return #struct.pack(('s'):rep(60), unpack(many))`, short, 64},
		{`return #s:gsub('.+', ('%0'):rep(60))`, short, 64},
		{`local t = {} for i = 1, 15 do t[s:sub(i)] = 1 end return #cjson.encode(t)`, short, 64},
		{`local t = {} for i = 1, 20000 do t[i] = t end t.set = {[t] = 1} t.map = t return t`, "that contains itself", 4},
		{`local t = {} for i = 1, 1e9 do t[i] = i end`, short, 32},
	} {
		got, allocated := runCounted(t, 19<<20, setup+c.text)
		if !strings.Contains(got, c.want) || allocated > c.most {
			t.Errorf("%s = %.120q with %d MiB allocated, want %q with at most %d", c.text, got, allocated, c.want, c.most)
		}
	}
}

// A substring or decoded field does not keep its large source string alive.
func TestPartsDoNotRetainWholes(t *testing.T) {
	for _, part := range []string{`cjson.decode(s).id`, `(next(cjson.decode(s)))`, `s:sub(1, 5)`, `s:match('%a+')`} {
		s, err := Compile([]byte(`redis.call('x') local kept = {}
			for i = 1, 16 do local s = '{"id":"a","body":"' .. ('x'):rep(2^18) .. '"}' kept[i] = ` + part + ` end
			redis.call('x')`))
		if err != nil {
			t.Fatal(err)
		}
		var h heapHost
		new(Run).Prepare(s, &h, nil, nil).Do(new(wire.Writer), 0)
		if len(h.live) != 2 || h.live[1] > h.live[0]+2<<20 {
			t.Errorf("%s: live heap before and after = %d, want at most 2 MiB of growth", part, h.live)
		}
	}
}

// A script can be canceled while its result is encoded, which may take far longer than computing the result.
func TestResultCanBeCancelled(t *testing.T) {
	s, err := Compile([]byte(`local t = {} t = {t, t, t, t, t, t} t = {t, t, t, t, t, t} return t`)) // finishes before the first cancellation check
	if err != nil {
		t.Fatal(err)
	}
	var w wire.Writer
	r := new(Run).Prepare(s, host(""), nil, nil)
	r.Cancel(ErrTime)
	r.Do(&w, 0)
	if !strings.HasPrefix(string(w.B), "-ERR") || r.Refusal() != ErrTime {
		t.Errorf("reply = %.80q, Refusal = %v; want an error and ErrTime", w.B, r.Refusal())
	}
}

func TestScriptWithoutAHeapKeepsToTheRuntimeLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(24 << 20))
	runtime.GC()
	if got := run(t, `local t = {} for i = 1, 100 do t[i] = ('x'):rep(2^20) end return #t`, ""); !strings.HasPrefix(got, "-OOM") {
		t.Errorf("allocating 100 MiB under a 24 MiB limit = %q, want OOM", got)
	}
}
