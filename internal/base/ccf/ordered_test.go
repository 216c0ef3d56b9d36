// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"slices"
	"strings"
	"testing"
)

func TestOrderedEndpoints(t *testing.T) {
	const (
		all      = "\njcs.default.cacheattributes.Mode=ordered"
		x        = "\njcs.region.x.cacheattributes.Mode=ordered"
		y        = "\njcs.region.y.cacheattributes.Mode="
		endpoint = "\njcs.auxiliary.LTCP.attributes."
		several  = "error|more than one lateral auxiliary|"
		oneWay   = "error|ListenOnly=true or Receive=false|"
	)
	second := strings.NewReplacer("jcs.default=LTCP", "", "LTCP", "MESH", "region.r", "region.s", "57462", "1").Replace(base(g3))
	two := base(g3) + "\n" + second
	for name, test := range map[string]struct{ text, finding string }{
		"built-in endpoint":           {all + x + y + "Ordered", ""},
		"the same of two":             {two + x + y + "ordered\njcs.region.x=MESH\njcs.region.y=MESH", ""},
		"another mode on the other":   {two + x + y + "replicate\njcs.region.x=LTCP\njcs.region.y=MESH", ""},
		"two regions differ":          {two + x + y + "ordered\njcs.region.x=LTCP\njcs.region.y=MESH", several + "jcs.region.y"},
		"one region has both":         {two + x + "\njcs.region.x=LTCP,MESH", several + "jcs.region.x"},
		"a region that only sends":    {x + endpoint + "Receive=false", oneWay + "jcs.region.x"},
		"a region that only listens":  {x + endpoint + "ListenOnly=true", oneWay + "jcs.region.x"},
		"the default that only sends": {all + endpoint + "Receive=false", oneWay + "jcs.default"},
		"strict":                      {x + "\njcs.region.x.cacheattributes.Strict=true", "error|Mode=ordered with Strict=true"},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := Parse(Source{Name: "x.ccf", Data: []byte(test.text)})
			wantOne(t, c, test.finding)
		})
	}
}

// Mode=ordered ignores Acks without a warning, so that the line can stay in the file for a rollback to
// Mode=replicate.
func TestOrderedDoesNotReadAcks(t *testing.T) {
	const key = "\njcs.region.x.cacheattributes."
	for mode, want := range map[string]int{ModeOrdered: 0, ModeReplicate: 2} {
		c, _ := Parse(Source{Name: "x.ccf", Data: []byte(key + "Mode=" + mode + key + "Acks=2")})
		wantOne(t, c, "")
		r, _ := c.Region("x")
		if r.Mode != mode || r.Acks != want || !r.Attr.Lateral {
			t.Errorf("Mode=%s is read as %q with Acks=%d and IsLateral=%v, want the same mode, %d and true", mode, r.Mode, r.Acks, r.Attr.Lateral, want)
		}
	}
}

// Only cache regions have disk and remote tiers. A disk tier stays in the Config even if no region uses it.
func TestOrderedRegionsHaveNoCacheTier(t *testing.T) {
	const (
		mode    = "\njcs.region.x.cacheattributes.Mode="
		builtin = "\njcs.auxiliary.DC.attributes.DiskPath=/d"
		remote  = "\njcs.auxiliary.VC=" + valkeyFactory + "\njcs.auxiliary.VC.attributes.FailoverServers=localhost:1"
		refusal = "error|with the tier|Mode=replicate or Mode=local|Valkey tier"
	)
	ofJCS := diskFile(g3, "indexed", diskAttr+"DiskPath=/d")
	for name, test := range map[string]struct{ text, auxiliaries, finding string }{
		"DiskPath, cache":    {mode + "replicate" + builtin, "DC LTCP", ""},
		"DiskPath, ordered":  {mode + "ordered" + builtin, "LTCP", ""},
		"DiskPath, unused":   {"Mode=ordered" + builtin, "LTCP", ""},
		"inherited":          {ofJCS + mode + "ordered", "LTCP", ""},
		"inherited, exact":   {ofJCS + mode + "exact", "LTCP", ""},
		"unused disk of JCS": {strings.Replace(ofJCS, "jcs.default=A", "jcs.default=", 1) + mode + "ordered", "LTCP", ""},
		"listed":             {mode + "ordered\njcs.region.x=DC" + builtin, "LTCP", refusal},
		"listed, exact":      {mode + "exact\njcs.region.x=DC" + builtin, "LTCP", refusal},
		"listed in default":  {ofJCS + "\njcs.default.cacheattributes.Mode=ordered", "LTCP", refusal},
		"remote":             {mode + "ordered\njcs.region.x=VC" + remote, "LTCP", refusal},
		"backing":            {mode + "ordered\njcs.region.x=VC" + remote + "\njcs.auxiliary.VC.attributes.Backing=true", "VC LTCP", ""},
		"backing, exact":     {mode + "exact\njcs.region.x=VC" + remote + "\njcs.auxiliary.VC.attributes.Backing=true", "VC LTCP", "error|Mode=exact with the auxiliaries"},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := Parse(Source{Name: "x.ccf", Data: []byte(test.text + "\n")})
			wantOne(t, c, test.finding)
			if x, _ := c.Region("x"); strings.Join(x.Auxiliaries, " ") != test.auxiliaries {
				t.Errorf("auxiliaries = %v, want %s", x.Auxiliaries, test.auxiliaries)
			}
			hasDisk := slices.ContainsFunc(c.Auxiliaries, func(a Auxiliary) bool { return a.Disk != nil })
			if hasDisk != strings.Contains(test.text, "DiskPath") {
				t.Errorf("Config.Auxiliaries = %+v, want a disk tier exactly if there is a DiskPath", c.Auxiliaries)
			}
		})
	}
}
