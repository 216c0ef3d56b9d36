// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/internal/regions/jcs/link"
)

// peers is a fake of one Java node, together with the keys that this node holds.
type peers struct {
	held, recent []string
	samples      []link.Sample
	reads        string // the only key that the fake Java node can deserialize
	err          error
}

func (p *peers) Receivers(string) (connected, down int) { return 1, 0 }
func (p *peers) Recent(string) []string                 { return p.recent }

func (p *peers) Reads(_ context.Context, _, key string) (bool, error) { return key == p.reads, p.err }

func (p *peers) resolve(t *testing.T, op cache.Op, region, key string) cache.Resolution {
	t.Helper()
	r := Region{Name: region, OpenXchange: true, Java: []Java{p},
		Samples: func() []link.Sample { return p.samples },
		Holds:   func(key string) bool { return slices.Contains(p.held, key) },
		Do: func(context.Context, cache.Command) (cache.Reply, error) {
			return cache.Reply{Keys: slices.Clone(p.held)}, nil
		}}
	res, err := r.Resolve(t.Context(), cache.Command{Op: op, Region: region, Key: key})
	if err != nil || !slices.Contains(res.Keys, key) {
		t.Fatalf("Resolve(%q) = %q, %v, want the keys to include the typed text", key, res.Keys, err)
	}
	return res
}

var (
	stringForm = OXFamilies[1]
	user       = otherOXRegion.Entry("1:3").Encode(stringForm)[0]
)

func TestListedNamesAreResolved(t *testing.T) {
	number := cache.JavaKey('I', "42")
	for _, key := range []string{user, cache.GroupKey("a/b", user), number, cache.GroupKey("g", number), cache.GroupKey("news", "index")} {
		typed := []string{cache.KeyText(key)}
		if name := cache.NameKey(key); name.Group != "" {
			typed = append(typed, cache.GroupKey(name.Group, name.Key))
		}
		known := []string{stringForm[0].Probe(), key}
		for _, p := range []peers{{held: known}, {recent: known}} {
			for _, text := range typed {
				if res := p.resolve(t, cache.Remove, "Any", text); !slices.Contains(res.Keys, key) || slices.Contains(res.Keys, known[0]) || res.Unmatched != "" {
					t.Errorf("Resolve(%q) = %+v, want a match for %q and no unrelated key", text, res, key)
				}
			}
		}
	}
}

func TestRemovals(t *testing.T) {
	const asStrings = `hash=1043,keyObjs=String["3"]}` // 31 × (31 + 1) + '3'
	seen := func(region, key string) []link.Sample { return []link.Sample{{Region: region, Object: key}} }
	list, _, _ := jcs.KeyOf(javaser.List(nil))
	otherHash := strings.Replace(user, "\x04\x13", "\x04\x14", 1)
	for name, c := range map[string]struct {
		peers
		region, key string
		want        []string // name suffixes of the resolved keys, excluding the typed key
		unmatched   string
	}{
		"form seen elsewhere": {peers{samples: seen("SessionCache", user)}, "User", "1:3", []string{asStrings}, ""},
		"unlisted region":     {peers{samples: seen("Own", user)}, "Own", "1:3", []string{asStrings, asStrings}, ""},
		"form probed":         {peers{reads: stringForm[0].Probe()}, "User", "1:3", []string{asStrings}, ""},
		"version 6": {peers{reads: OXFamilies[0][0].Probe()}, "User", "1:3",
			[]string{"hash=995,keyObjs=java.io.Serializable[3]}", `Serializable["3"]}`, "hash=2,keyObj=3}", `hash=50,keyObj="3"}`}, ""},
		"context":            {peers{}, "Context", "7", []string{"7 (Integer)"}, ""},
		"context's name":     {peers{}, "Context", "example.com", nil, ""},
		"in a group":         {peers{}, "Capabilities", cache.GroupKey("1", "3"), []string{"1/3 (Integer)"}, ""},
		"texts":              {peers{samples: []link.Sample{{Region: "User", Text: true}}}, "User", "1:", nil, ""},
		"nothing known":      {peers{reads: stringForm[0].Probe()}, "Own", "1:3", []string{asStrings, asStrings}, "keys in Own is unknown"},
		"unknown, as text":   {peers{}, "Own", "index", nil, "keys in Own is unknown"},
		"known as texts":     {peers{samples: []link.Sample{{Region: "Own", Text: true}}}, "Own", "1:3", nil, ""},
		"other ID count":     {peers{samples: seen("Own", user)}, "Own", "1:3:4", []string{`["3","4"]}`, `["3","4"]}`}, "has another form"},
		"brackets, no form":  {peers{}, "Context", "[1,3]", nil, "no known version"},
		"group missing":      {peers{}, "Capabilities", "3", nil, "--group CONTEXT"},
		"context missing":    {peers{}, "User", "3", nil, "CONTEXT:USER"},
		"prefix":             {peers{}, "User", "1:", nil, "prefix"},
		"no form":            {peers{}, "User", "1:3", nil, "no known version"},
		"no answer":          {peers{err: errors.New("silent")}, "User", "1:3", nil, "silent"},
		"another hash":       {peers{samples: seen("User", otherHash)}, "User", "1:3", nil, "is unknown"},
		"another class":      {peers{samples: seen("Own", list)}, "Own", "1:3", nil, "only keys like java:java.util.ArrayList"},
		"unseen String":      {peers{samples: seen("Own", list)}, "Own", "index", nil, ""},
		"held String":        {peers{samples: seen("Own", list), held: []string{"1:3"}}, "Own", "1:3", nil, ""},
		"mixed keys":         {peers{samples: []link.Sample{{Region: "User", Text: true, Object: user}}}, "User", "a:", nil, ""},
		"Redis name":         {peers{}, "User", "java:Integer:42", []string{"42 (Integer)"}, ""},
		"text beside member": {peers{held: []string{"a/b", cache.GroupKey("a", "b")}}, "Own", "a/b", nil, ""},
		"unknown name":       {peers{}, "Own", "java:Key{id=1}", nil, "no key of that name"},
	} {
		res := c.resolve(t, cache.Remove, c.region, c.key)
		var names []string
		for _, key := range res.Keys {
			if key != c.key {
				names = append(names, cache.KeyText(key))
			}
		}
		if !slices.EqualFunc(names, c.want, strings.HasSuffix) || !strings.Contains(res.Unmatched, c.unmatched) || (c.unmatched == "") != (res.Unmatched == "") {
			t.Errorf("%s: keys %q, unmatched %q; want suffixes %q, unmatched %q", name, names, res.Unmatched, c.want, c.unmatched)
		}
	}
}

// shortNames returns the keys of a resolution other than the typed text, as GROUP/CONTEXT["ID",...],
// followed by its whole groups.
func shortNames(res cache.Resolution, typed string) string {
	noise := regexp.MustCompile(`java:[^{]*\{contextId=|,hash=-?\d+,keyObjs=String|\}`)
	var names []string
	for _, key := range res.Keys {
		if key != typed {
			names = append(names, noise.ReplaceAllString(cache.KeyText(key), ""))
		}
	}
	for _, group := range res.Groups {
		names = append(names, group+"/*")
	}
	return strings.Join(names, " ")
}

func TestOpenXchangeInvalidations(t *testing.T) {
	p := peers{samples: []link.Sample{{Region: "SessionCache", Object: user}}}
	for _, c := range []struct{ region, typed, want string }{
		{"User", "7:3", `7["3"]`},
		{"User", "7:a:b:c:d:e", `7["a","b","c","d","e"]`},
		{"UserConfiguration", "7:3", `7["3"] 7["3","false"]`},
		{"UserConfiguration", "7:3:false", `7["3","false"]`},
		{"UserConfiguration", "[7,3]", `7["3"]`},
		{"Group", "7:1", `7["1"] 7["-1"]`},
		{"Resource", "7:1", `7["1"] 7["*"]`},
		{"OXFolderCache", "7:25", `7["25"] 7/7["25"]`},
		{"OXFolderCache", cache.GroupKey("7", "7:25"), `7/7["25"]`},
		{"GlobalFolderCache", "7:1:25", `7["1","25"] 7/1["1","25"] 7["0","25"] 7/1["0","25"]`},
		{"OXDBPoolCache", "7", `7[]`},
		{"OXDBPoolCache", "7:2", `7["2"] 7[]`},
		{"OXDBPoolCache", "4:oxdb_5", `4["oxdb_5"]`},
		{"MailAccount", "7:2:3", `7["2","3"] 7["3"] 7/*`},
		{"MailAccount", "7:3", `7["3"] 7["0","3"] 7/*`},
		{"CapabilitiesUser", cache.GroupKey("7", "3"), `7/3 (Integer)`},
		{"Own", "[7]", `7[]`},
		{"Own", "[7,a:b,]", `7["a:b",""]`},
	} {
		res := p.resolve(t, cache.Remove, c.region, c.typed)
		if got := shortNames(res, c.typed); got != c.want || res.Unmatched != "" {
			t.Errorf("%s %q: %s, unmatched %q; want %s", c.region, c.typed, got, res.Unmatched, c.want)
		}
	}
	// A read must not return a related entry in place of the one that was asked for.
	if got := shortNames(p.resolve(t, cache.Get, "Group", "7:1"), "7:1"); got != `7["1"]` {
		t.Errorf("a get tries %s, want only the requested key", got)
	}
}

func TestOtherClustersHaveTextKeys(t *testing.T) {
	r := Region{Name: "Own", Java: []Java{new(peers)}, Samples: func() []link.Sample { return nil }, Holds: func(string) bool { return false }}
	for _, typed := range []string{"1:3", "[1,3]", "index"} {
		res, err := r.Resolve(t.Context(), cache.Command{Op: cache.Remove, Key: typed})
		if err != nil || len(res.Keys) != 1 || res.Unmatched != "" {
			t.Errorf("Resolve(%s) = %+v, %v, want only the typed key", typed, res, err)
		}
	}
}

func TestTextKeysKeepTheirMeaning(t *testing.T) {
	p := peers{held: []string{"1:3", "42 (Integer)"}, samples: []link.Sample{{Region: "User", Object: user}}}
	for _, op := range []cache.Op{cache.Get, cache.Put, cache.Update, cache.Remove} {
		for _, key := range p.held {
			if res := p.resolve(t, op, "User", key); res.Keys[0] != key {
				t.Errorf("%s of %s begins with %q, want the text key first", op, key, res.Keys[0])
			}
		}
	}
	if res := p.resolve(t, cache.Put, "User", "1:4"); len(res.Keys) != 1 {
		t.Errorf("a put may store its text under a key of Open-Xchange: %q", res.Keys)
	}
}

func TestPutsWriteText(t *testing.T) {
	for _, op := range []cache.Op{cache.Put, cache.PutIfAbsent, cache.Update} {
		if res := new(peers).resolve(t, op, "Own", "42 (Integer)"); res.Keys[0] != "42 (Integer)" {
			t.Errorf("%s writes %q, want the typed text as the key", op, res.Keys[0])
		}
	}
}

func TestTextNeedsNoSearchWithoutJava(t *testing.T) {
	r := Region{Holds: func(string) bool { return false },
		Do: func(context.Context, cache.Command) (cache.Reply, error) {
			return cache.Reply{}, errors.New("searched")
		}}
	for _, op := range []cache.Op{cache.Get, cache.Put, cache.Update, cache.Remove} {
		res, err := r.Resolve(t.Context(), cache.Command{Op: op, Key: "java:list[0]"})
		if err != nil || res.Unmatched != "" {
			t.Errorf("%s: Resolve = %+v, %v, want success without a search", op, res, err)
		}
	}
	r.Database = true
	_, err := r.Resolve(t.Context(), cache.Command{Op: cache.Get, Key: cache.KeyText(user)})
	if err != nil {
		t.Errorf("Resolve in a database: %v, want no search", err)
	}
}

func FuzzResolve(f *testing.F) {
	for _, text := range []string{"1:3", "1:0:0:0:0", "-1:\xff", "[1]", "[1,a:b,,true]", "1:1:2:3:4:5:6", "g/42 (Integer)", cache.KeyText(user), cache.GroupKey("g", "1:2:3")} {
		f.Add(text, user)
		f.Add(text, OXFamilies[0][0].Probe())
	}
	f.Fuzz(func(t *testing.T, text, sent string) {
		for _, region := range []string{"Own", "GlobalFolderCache", "Context", "MailAccount", "OXDBPoolCache"} {
			p := peers{recent: []string{sent}, samples: []link.Sample{{Region: region, Object: sent}}, reads: stringForm[0].Probe()}
			if res := p.resolve(t, cache.Remove, region, text); len(res.Keys) > 128 { // at most 4 keys, each in 16 combinations of types, in 2 forms
				t.Errorf("%q resolves to %d keys, want at most 128", text, len(res.Keys))
			}
		}
	})
}
