// SPDX-License-Identifier: Apache-2.0

package library

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/db/settingstore"
	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
)

var noLog = slog.New(slog.DiscardHandler)

func mustLoad(t *testing.T, name, code string) *Library {
	t.Helper()
	lib, err := Load("#!lua name="+name+"\n"+code, nil, noLog)
	if err != nil {
		t.Fatal(err)
	}
	return lib
}

func returning(function string, n int) string {
	return fmt.Sprintf("redis.register_function('%s', function() return %d end)", function, n)
}

// A fakeHost runs functions that use no keys.
type fakeHost struct {
	script.Host
	epoch uint64
	atEnd func(keep bool) // nil unless the last call has asked for its library's variables
}

func (*fakeHost) Poll(time.Duration) int { return 0 }

func (h *fakeHost) UseVariables(atEnd func(keep bool)) (uint64, error) {
	h.atEnd = atEnd
	return h.epoch, nil
}

// call runs a function in a transaction, which is discarded unless keep is true.
func (h *fakeHost) call(t *testing.T, f *Function, keep bool) string {
	t.Helper()
	sc, err := f.Script()
	if err != nil {
		t.Fatal(err)
	}
	var w wire.Writer
	h.atEnd = nil
	new(script.Run).Prepare(sc, h, nil, [][]byte{[]byte("x")}).Do(&w, 0)
	if h.atEnd != nil {
		h.atEnd(keep)
	}
	return strings.TrimSpace(string(w.B))
}

// Each of these functions counts its calls in another way. The calls of a discarded transaction must
// not count, and a new primary starts from the loaded values.
func TestVariablesKeepTheChangesOfCommittedCalls(t *testing.T) {
	const variables = `local n, list, nested, queue, last = 0, {0, 2}, {{}}, {1, 2, 3, 4, 5} local alias = list
		local function bump() n = n + 1 end local api = {bump = bump} `
	for _, body := range []string{
		"n = n + 1 return n",
		"api.bump() return n",
		"list[1] = list[1] + 1 return list[1]",
		"alias[1], last = alias[1] + 1, 0 return list[1]",
		"table.insert(nested[1], args) return #nested[1]",
		"table.insert(list, 1, list[1] + 1) return list[#list] == 2 and list[1]",
		"return table.remove(queue, 1)",
		"local t = nested[1] for i = 40, 1, -1 do t[i] = (t[i] or 0) + 1 end return math.min(unpack(t, 1, 40))",
		"local depth = (getmetatable(list) or {0})[1] + 1 setmetatable(list, {depth}) return depth",
		"last = last or args last.calls = (last.calls or 0) + 1 return last[1] == 'x' and last.calls",
		"if not last then local calls = 0 last = function() calls = calls + 1 return calls end end return last()",
		"last = last or {0} for i = 1, 200 do local t = {i, function() return i end} end last[1] = last[1] + 1 return last[1]",
		"local s = string.rep('x', 1e6) n = n + 1 return n",
		"math.x = 1 n = n + 1 return n",
	} {
		f, host := mustLoad(t, "lib", variables+"redis.register_function('f', function(keys, args) "+body+" end)").Functions[0], new(fakeHost)
		var got []string
		for _, keep := range []bool{false, true, false, true, false, true} {
			got = append(got, host.call(t, f, keep))
		}
		host.epoch++
		got = append(got, host.call(t, f, true))
		if want := strings.Fields(":1 :1 :2 :2 :3 :3 :1"); !slices.Equal(got, want) {
			t.Errorf("calls of %q = %s, want %s", body, got, want)
		}
	}
}

// A function needs the primary if it can reach anything that another function may change. Helper
// functions and constants must not cost a read its speed.
func TestOnlyFunctionsThatReachChangeableVariablesAskForThem(t *testing.T) {
	const variables = `local n, limit, names, cache, inner = 0, 5, {'a', 'b'}, {}, {} local alias, outer, util = cache, {inner}, {}
		function util.double(x) return 2 * x end
		local function count() return n end
		redis.register_function('change', function() n = n + 1 alias.k = 1 outer[1].k = 1 end) `
	for body, want := range map[string]bool{
		"return util.double(limit)":                                   false,
		"for _, name in ipairs(names) do return name .. names[2] end": false,
		"local t = {} t[1] = #names return t":                         false,
		"local i = 0 local function inc() i = i + 1 end inc()":        false,
		"return n":       true,
		"return count()": true,
		"return cache.k": true,
		"return inner.k": true,
	} {
		lib, host := mustLoad(t, "lib", variables+"redis.register_function('f', function() "+body+" end)"), new(fakeHost)
		reply := host.call(t, lib.Functions[1], true)
		if got := host.atEnd != nil; got != want || strings.HasPrefix(reply, "-") {
			t.Errorf("%q replies %s, and asks for the variables: %t; want no error, and %t", body, reply, got, want)
		}
	}
}

func TestHeaderErrorsExplainInvisibleCauses(t *testing.T) {
	for source, want := range map[string]string{"\ufeff#!lua name=a\n": "byte order mark", "#!lua name=a\rcode\r": "end in CR"} {
		if _, err := NameOf(source); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("NameOf(%q) = %v, want an error with %q", source, err, want)
		}
	}
}

func TestLimits(t *testing.T) {
	if _, err := Load("#!lua name=a\n"+strings.Repeat(" ", script.MaxText), nil, noLog); err == nil || !strings.Contains(err.Error(), "1024 KiB") {
		t.Errorf("loading a long library: %v, want an error with the limit", err)
	}
	large := func(name string) *Library {
		return mustLoad(t, name, returning(name, 1)+strings.Repeat(" ", MaxBytes/3))
	}
	two, err := new(Set).With(Append, large("a"), large("b"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := two.With(Append, large("c")); err != errFull {
		t.Errorf("adding a third large library: %v, want %v", err, errFull)
	}
	if _, err := two.With(Replace, large("b")); err != nil {
		t.Errorf("replacing a large library: %v", err)
	}
}

// If two hosts concurrently load libraries that define the same function name, the library with the higher version
// wins, and the load of the other library fails.
func TestNewerLibraryWinsAConflict(t *testing.T) {
	store := settingstore.New(settingstore.Config{})
	r := NewRegistry(store, nil)
	older, newer := mustLoad(t, "a", returning("f", 1)), mustLoad(t, "b", returning("F", 2))
	store.Merge(settingstore.Change{Entries: []settingstore.Entry{{Name: "function/b", Value: newer.encoded, Version: 9}}})
	store.Merge(settingstore.Change{Entries: []settingstore.Entry{{Name: "function/a", Value: older.encoded, Version: 8}}})
	if got := new(fakeHost).call(t, r.Current().Function("f"), true); got != ":2" {
		t.Errorf("f returns %s, want :2", got)
	}
	for lib, wantInForce := range map[*Library]bool{older: false, newer: true} {
		after, _ := new(Set).With(Append, lib)
		if err := r.checkInForce(new(Set), after); (err == nil) != wantInForce {
			t.Errorf("checkInForce of %s = %v, want success: %t", lib.Name, err, wantInForce)
		}
	}
}

// A primary stores a load and crashes before sending it. When that host returns, its load must not undo a later
// change on the new primary, even if the versions are ahead of the new primary's clock.
func TestUnsentLoadLosesAgainstALaterChange(t *testing.T) {
	load := func(n int) Edit {
		return func(s *Set) (*Set, error) { return s.With(Replace, mustLoad(t, "app", returning("f", n))) }
	}
	for name, later := range map[string]Edit{"LOAD": load(2), "DELETE": func(s *Set) (*Set, error) { return s.Without("app") }} {
		entries := []settingstore.Entry{{Name: "function/app", Value: mustLoad(t, "app", returning("f", 1)).encoded, Version: 1 << 60}}
		survivor := settingstore.New(settingstore.Config{Entries: entries})
		var crashed *settingstore.Store
		replicate := func(context.Context) error {
			survivor.Merge(settingstore.Change{Entries: crashed.Entries()})
			return nil
		}
		serve := func(_ context.Context, request []byte) ([]byte, error) { return crashed.Serve(request), nil }
		crashed = settingstore.New(settingstore.Config{Entries: entries, Admit: replicate, Ask: serve})
		if err := NewRegistry(crashed, nil).Change(t.Context(), load(9)); err != nil {
			t.Fatal(err)
		}
		r := NewRegistry(survivor, nil)
		if err := r.Change(t.Context(), later); err != nil {
			t.Fatal(err)
		}
		want := r.Current().Sources()
		replicate(t.Context())
		if got := r.Current().Sources(); !slices.Equal(got, want) {
			t.Errorf("libraries after %s and the old primary's return = %q, want %q", name, got, want)
		}
	}
}

func TestUnchangedSourceIsNotCompiled(t *testing.T) {
	lib := mustLoad(t, "app", returning("f", 1))
	set, _ := new(Set).With(Append, lib)
	for source, wantReused := range map[string]bool{lib.Source: true, lib.Source + " ": false} {
		loaded, err := set.LoadAll([]string{source}, nil, noLog)
		if err != nil {
			t.Fatal(err)
		}
		if reused := loaded[0].Functions[0] == lib.Functions[0]; reused != wantReused {
			t.Errorf("loading %q reuses the functions: %t, want %t", source, reused, wantReused)
		}
	}
}

func FuzzHeader(f *testing.F) {
	for _, seed := range []string{"#!lua name=a\n", "#!LUA NAME='a'\r\nx", "#!\n", "#!lua name=\"a\n", "\xef\xbb\xbf#!lua name=a\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, source string) {
		if name, err := NameOf(source); err == nil && (!script.IsName(name) || len(name) > maxName) {
			t.Errorf("NameOf accepts the name %q", name)
		}
	})
}

func FuzzEntry(f *testing.F) {
	f.Add(encode("#!lua name=a\n", []script.Declaration{{Name: "f", HasDescription: true, Flags: []string{"no-writes"}}}))
	f.Fuzz(func(t *testing.T, value string) {
		if lib := decode("a", value); lib != nil && len(lib.Source)+3*len(lib.Functions) > len(value) {
			t.Errorf("%d bytes decode to %d bytes of source and %d functions", len(value), len(lib.Source), len(lib.Functions))
		}
	})
}
