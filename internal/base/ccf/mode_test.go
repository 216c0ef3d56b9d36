// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/coherence"
)

// report returns the errors and warnings of a Config.
func report(c *Config) []string {
	var list []string
	for _, f := range slices.Concat(c.errs, c.Findings) {
		if f.Severity != Note {
			list = append(list, f.Severity.String()+": "+f.String())
		}
	}
	return list
}

// wantOne checks that a Config has exactly one error or warning, which contains every |-separated part
// of want. If want is empty, there must be none.
func wantOne(t *testing.T, c *Config, want string) {
	t.Helper()
	got := report(c)
	if want == "" && len(got) == 0 {
		return
	}
	if want == "" || len(got) != 1 || slices.ContainsFunc(strings.Split(want, "|"), func(p string) bool { return !strings.Contains(got[0], p) }) {
		t.Errorf("findings %q, want %q", got, want)
	}
}

// Mode determines a region's default auxiliaries and attributes.
func TestMode(t *testing.T) {
	const mode, all, el = "jcs.region.x.cacheattributes.Mode=", "jcs.default.cacheattributes.Mode=replicate\n", "\njcs.region.x.elementattributes."
	mesh := strings.ReplaceAll(base(g3), "LTCP", "MESH")
	second := strings.NewReplacer("jcs.default=LTCP", "", "region.r", "region.s", "57462", "1").Replace(base(g3))
	for name, x := range map[string]struct{ text, want, finding string }{ // want: auxiliaries, MaxObjects, IsLateral, IsEternal
		"replicate":                {mode + "replicate", "[LTCP] -1 true true", ""},
		"invalidate":               {mode + "Invalidate ", "[LTCP] 100000 false true", ""},
		"local":                    {all + mode + "local", "[] 100000 true true", ""},
		"undeclared":               {all, "[LTCP] -1 true true", ""},
		"declared by an attribute": {all + "jcs.region.x.cacheattributes.MaxObjects=5", "[LTCP] 5 true true", ""},
		"memory only stays so":     {all + "jcs.region.x=", "[] 100 true true", ""},
		"lifetime":                 {mode + "local" + el + "MaxLifeSeconds=60", "[] 100000 true false", ""},
		"inherited lifetime":       {"jcs.default.elementattributes.IsEternal=false\njcs.default.elementattributes.IdleTime=60\n" + mode + "local", "[] 100000 true false", "warning|1m0s at f:2"},
		"existing endpoint":        {mesh + mode + "invalidate", "[MESH] 100000 false true", ""},
		"local beside an endpoint": {mesh + mode + "local", "[] 100000 true true", ""},
		"two endpoints":            {strings.Replace(mesh, "default=MESH", "default=", 1) + second + mode + "replicate", "[] -1 true true", "error|jcs.region.x=MESH"},
		"contradiction":            {mode + "replicate" + el + "IsLateral=false", "[LTCP] -1 true true", "warning|Mode takes precedence"},
		"misspelt":                 {mode + "copy", "[] 100 true true", "error|replicate or invalidate or local"},
	} {
		t.Run(name, func(t *testing.T) {
			c := parse(x.text)
			g, _ := c.Region("x")
			if got := fmt.Sprint(g.Auxiliaries, g.MaxObjects, g.Attr.Lateral, g.Attr.Eternal); got != x.want {
				t.Errorf("auxiliaries, MaxObjects, IsLateral, IsEternal = %s, want %s", got, x.want)
			}
			wantOne(t, c, x.finding)
		})
	}
	if c := parse(mode + "local"); len(c.Auxiliaries) > 0 {
		t.Error("a local region opens a port")
	}
	if l := parse(all).Auxiliaries[0].Lateral; l.TcpListenerPort != 7462 || !l.UdpDiscoveryEnabled {
		t.Errorf("built-in endpoint = %+v, want port 7462 with discovery", l)
	}
}

// A key produces a warning in exactly the modes to which the key table says it does not apply.
func TestKeysOfOtherModes(t *testing.T) {
	const prefix = "jcs.region.r.cacheattributes."
	for _, mode := range coherence.Names() {
		for _, k := range byScope[scopeCache] {
			if k.spelled(g13) == nil || k.name() == "Mode" {
				continue
			}
			c := parse(prefix + "Mode=" + mode + "\n" + prefix + k.name() + "=" + other(k, k.spell[0], g13))
			text := strings.Join(said(c, prefix+k.name()), "\n")
			warned := strings.Contains(text, "does not apply to this region's Mode")
			if warned == k.appliesTo(coherence.Mode(mode)) {
				t.Errorf("%s with Mode=%s: findings = %q, want a warning about the mode: %t", k.name(), mode, text, !warned)
			}
		}
	}
}
