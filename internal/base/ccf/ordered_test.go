// SPDX-License-Identifier: Apache-2.0

package ccf

import (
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
