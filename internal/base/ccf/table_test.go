// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// base returns a minimal valid cache.ccf for JCS version g, with the region r and the lateral auxiliary LTCP.
func base(g gen) string {
	p := g.root()
	attrs := "TCPLateralCacheAttributes"
	if g == g4 {
		attrs = "LateralTCPCacheAttributes"
	}
	return "jcs.default=LTCP\njcs.region.r=LTCP\n" +
		"jcs.auxiliary.LTCP=" + p + "auxiliary.lateral.socket.tcp.LateralTCPCacheFactory\n" +
		"jcs.auxiliary.LTCP.attributes=" + p + "auxiliary.lateral.socket.tcp." + attrs + "\n" +
		"jcs.auxiliary.LTCP.attributes.TcpListenerPort=57462\n"
}

// parse parses text as a file named f, and tolerates errors.
func parse(text string) *Config {
	c, _ := Parse(Source{Name: "f", Data: []byte(text)})
	return c
}

// said returns the errors, warnings and notes about key, each formatted as "severity: text".
func said(c *Config, key string) []string {
	var list []string
	for _, f := range slices.Concat(c.errs, c.Findings) {
		if f.Key == key {
			list = append(list, f.Severity.String()+": "+f.String())
		}
	}
	return list
}

// other returns a non-default value for the attribute k.
func other(k *key, sp spelling, g gen) string {
	switch sp.typ {
	case tBool:
		return map[string]string{"true": "false", "false": "true"}[sp.def]
	case tWord:
		words := k.words
		if sp.name == "whenBlockedPolicy" {
			words = blockedWords(g)
		}
		return words[slices.IndexFunc(words, func(w string) bool { return w != sp.def && w != "WAIT" && w != "BLOCK" })]
	case tClass:
		return g.root() + "engine.memory.fifo.FIFOMemoryCache"
	case tAddr:
		return "239.9.9.9"
	case tList, tServers:
		if k.name() == "AllowJCSFrom" {
			return "10.9.9.0/24"
		}
		return "hostb:9"
	case tISO:
		return "PT7S"
	case tTime:
		return "4500ms"
	case tSize:
		return "1M"
	case tAcks:
		return "all"
	}
	if k.name() == "ReconnectPorts" {
		return k.example
	}
	return "7"
}

// prefixes maps each attribute scope to its key prefix in the test configuration.
var prefixes = map[scope]string{scopeCache: "jcs.region.r.cacheattributes.", scopeElement: "jcs.region.r.elementattributes.", scopeLateral: "jcs.auxiliary.LTCP.attributes."}

// TestEveryAttribute sets each attribute in each JCS generation. A supported attribute must change the Config.
// An unnecessary attribute must only cause a note, and an unknown attribute only a warning.
func TestEveryAttribute(t *testing.T) {
	for _, v := range generations {
		plain := parse(base(v.gen))
		if len(plain.errs) > 0 {
			t.Fatal(plain.errs)
		}
		for _, k := range keys {
			prefix, ok := prefixes[k.scope]
			if !ok || k.name() == "TransmissionTypeName" || k.name() == "CacheName" || k.name() == "TimeFactorForMilliseconds" {
				continue
			}
			for _, sp := range k.spell {
				if slices.ContainsFunc(k.aliases, func(a spelling) bool { return a.name == sp.name && a.gens&v.gen != 0 }) {
					continue // aliases are covered by TestRealFiles
				}
				text := prefix + sp.name + "=" + other(k, sp, v.gen) + "\n"
				if k.onlyMode != "" {
					inMode := base(v.gen) + prefix + "Mode=" + k.onlyMode.String() + "\n"
					checkAttribute(t, v.gen, k, sp, parse(inMode), parse(inMode+text), text)
					continue
				}
				c := parse(base(v.gen) + text)
				checkAttribute(t, v.gen, k, sp, plain, c, text)
			}
		}
	}
}

func checkAttribute(t *testing.T, g gen, k *key, sp spelling, plain, c *Config, text string) {
	t.Helper()
	var key, _, _ = strings.Cut(text, "=")
	told := said(c, key)
	changed := !reflect.DeepEqual(values(plain), values(c))
	known := k.spelled(g)
	switch {
	case known == nil || known.name != sp.name:
		if changed || len(told) != 1 || !strings.HasPrefix(told[0], "warning: f:6: ") {
			t.Errorf("JCS %s, %q: changed %t, said %q; want a warning only", g, text, changed, told)
		}
		if known != nil && !strings.Contains(told[0], "write "+known.name+"=") {
			t.Errorf("JCS %s, %q: %q does not name %s", g, text, told, known.name)
		}
	case known.typ != sp.typ: // same name, another unit
	case k.unneededReason != "":
		if changed || len(told) != 1 || !strings.HasPrefix(told[0], "note: f:6: ") {
			t.Errorf("JCS %s, %q: changed %t, said %q; want a note only", g, text, changed, told)
		}
	case !changed:
		t.Errorf("JCS %s, %q is not honoured: %q", g, text, told)
	}
}

// values returns the settings of a Config without their source positions.
func values(c *Config) []any {
	r, _ := c.Region("r")
	r.Where = Pos{}
	v := []any{r, c.Default}
	for _, a := range c.Auxiliaries {
		l := *a.Lateral
		l.Where = nil
		v = append(v, l)
	}
	return v
}

// Attributes of unsupported auxiliaries, thread pools, schedulers and the remote server are accepted without findings
// in the JCS versions that define them.
func TestOtherScopes(t *testing.T) {
	for _, v := range generations {
		p := v.root
		for _, m := range jcsFactories {
			if m.gens&v.gen == 0 || m.scopes[0] == scopeLateral || m.isSupportedDisk() { // covered by TestEveryAttribute and TestDisk
				continue
			}
			head := "jcs.default=A\njcs.auxiliary.A=" + p + "auxiliary." + m.class + "\njcs.auxiliary.A.attributes=" + p + "auxiliary." + m.attrs + "\n"
			for _, s := range m.scopes {
				for _, k := range byScope[s] {
					for _, sp := range k.spell {
						key := "jcs.auxiliary.A.attributes." + sp.name
						c := parse(head + key + "=" + other(k, sp, v.gen) + "\n")
						known := k.spelled(v.gen)
						got := c.Auxiliaries[0].Other[k.name()] != ""
						if known != nil && known.name == sp.name && known.typ != sp.typ {
							continue // the same name in another unit
						}
						if want := known != nil && known.name == sp.name; got != want || want && len(said(c, key)) > 0 || !want && len(said(c, key)) != 1 {
							t.Errorf("JCS %s %s: kept %t, said %q", v.text, key, got, said(c, key))
						}
					}
				}
			}
		}
		for s, prefix := range map[scope]string{scopePool: "thread_pool.x.", scopeScheduler: "scheduler_pool.x.", scopeServer: "", scopeServerAttributes: "jcs.remotecache.serverattributes."} {
			for _, k := range byScope[s] {
				sp := k.spelled(v.gen)
				if sp == nil {
					continue
				}
				c := parse(base(v.gen) + prefix + sp.name + "=" + other(k, *sp, v.gen) + "\n")
				if told := said(c, prefix+sp.name); len(told) > 0 || !written(c, prefix+sp.name) {
					t.Errorf("JCS %s %s%s: findings = %q, want the attribute kept without findings", v.text, prefix, sp.name, told)
				}
			}
		}
	}
}

func written(c *Config, key string) bool {
	return slices.ContainsFunc(c.Effective(), func(s Setting) bool { return s.Key == key && s.Source != "default" })
}

// wantFields compares the fields of a struct that are not zero with a list of Name:value. A new
// field with a default of zero needs no entry.
func wantFields(t *testing.T, of any, list string) {
	t.Helper()
	want := map[string]string{}
	for line := range strings.Lines(strings.TrimSpace(list)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		want[name] = value
	}
	for field, value := range reflect.ValueOf(of).Fields() {
		got := ""
		if !value.IsZero() {
			got = fmt.Sprintf("%+v", value.Interface())
		}
		if got != want[field.Name] {
			t.Errorf("%T.%s has the default %q, want %q", of, field.Name, got, want[field.Name])
		}
		delete(want, field.Name)
	}
	for name := range want {
		t.Errorf("%T has no field %s", of, name)
	}
}

// TestDefaults spells the defaults out, because existing files rely on them.
func TestDefaults(t *testing.T) {
	c := parse(base(g13))
	l := c.Auxiliaries[0].Lateral
	l.Where = nil
	wantFields(t, *l, `
		TcpListenerPort:57462
		Receive:true
		AllowGet:true
		PutOnlyMode:true
		AllowPut:true
		FilterRemoveByHashCode:true
		SocketTimeOut:1s
		OpenTimeOut:2s
		ZombieQueueMaxSize:1000
		UdpDiscoveryEnabled:true
		UdpDiscoveryAddr:228.5.6.7
		UdpDiscoveryPort:6789
		LogBytes:67108864
		HeartbeatInterval:1s
		LinkTimeout:5s
		MaxClockSkew:500ms
		AnnounceInterval:10s
		MemberTimeout:3m0s
		DrainTimeout:5s
	`)
	wantFields(t, c.Default, `
		Auxiliaries:[LTCP]
		MaxObjects:100
		AckTimeout:250ms
		PersistWait:30s
		Acks:-3
		WhenLinkDown:bypass
		StaleMax:10s
		Lease:2s
		ShrinkerInterval:30s
		MaxMemoryIdle:2h0m0s
		MaxSpoolPerRun:-1
		SpoolChunk:2
		UseLateral:true
		UseRemote:true
		UseDisk:true
		Attr:{Eternal:true Spool:true Lateral:true Remote:true MaxLife:-1ns MaxIdle:-1ns Size:0 Tags: LifeFrom:0 Written:-}
		Where:f:1
	`)
	for _, v := range generations {
		c := parse(base(v.gen))
		d, e := c.Default, parse(base(g13)).Default
		if !reflect.DeepEqual(d, e) {
			t.Errorf("JCS %s has other defaults: %+v", v.text, d)
		}
		if l := c.Auxiliaries[0]; l.Generation != v.text || l.Lateral.SocketTimeOut != 1e9 || l.Lateral.OpenTimeOut != 2e9 || l.Lateral.PutOnlyMode != (v.gen != g4) {
			t.Errorf("JCS %s: lateral settings = %+v, want the generation's defaults", v.text, l.Lateral)
		}
	}
}

// TestTable checks that the attribute table is consistent.
func TestTable(t *testing.T) {
	for _, k := range keys {
		var all gen
		for i, sp := range k.spell {
			if sp.gens&all != 0 || sp.gens == 0 && (i > 0 || k.own != gAll) {
				t.Errorf("%s: generations overlap", k.name())
			}
			all |= sp.gens
			if sp.def == "" || sp.typ == tServers {
				continue
			}
			for _, v := range generations {
				if sp.gens&v.gen == 0 && k.own&v.gen == 0 {
					continue
				}
				if got, bad := readValue(k, &sp, v.gen, false, sp.def); got == nil || bad != nil || formatValue(sp.typ, got) != sp.def {
					t.Errorf("%s: default %q of JCS %s: %+v", k.name(), sp.def, v.text, bad)
				}
			}
		}
		if k.doc == "" || !strings.HasSuffix(k.doc, ".") || strings.ContainsFunc(k.doc, func(r rune) bool { return r > '~' }) {
			t.Errorf("%s: its doc is not a sentence in ASCII", k.name())
		}
		if k.scope == scopeTop {
			if p := classifyKey(strings.ReplaceAll(k.name(), "NAME", "x")).part; p == partOther || p == partHidden {
				t.Errorf("classifyKey does not recognize %s", k.name())
			}
		}
	}
}
