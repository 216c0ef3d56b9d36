// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestDatabaseRegion(t *testing.T) {
	const (
		released = replicate + ofDefault + "MaxObjects=100000\n" // as an earlier release of lateral init wrote it
		limits   = ofDefault + "MaxBytes=1M\njcs.default.elementattributes.MaxLifeSeconds=60\n"
		remote   = "jcs.default=VC\njcs.auxiliary.VC=" + valkeyFactory + "\njcs.auxiliary.VC.attributes.FailoverServers=localhost:1\n"
	)
	stock, err := os.ReadFile("../../../ccf/stock/admindaemon/cache.ccf")
	if err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct{ text, want, finding string }{ // want: Mode, auxiliaries, MaxObjects, MaxBytes, TTL, Acks
		"ordered":            {ordered, "ordered [LTCP] -1 0 0s 0", ""},
		"ordered, limits":    {ordered + limits + ofDefault + "MaxObjects=5", "ordered [LTCP] 5 1048576 1m0s 0", ""},
		"ordered, disk":      {ordered + "DiskPath=/d", "ordered [DC LTCP] -1 0 0s 0", ""},
		"ordered, remote":    {ordered + remote, "ordered [VC LTCP] -1 0 0s 0", ""},
		"ordered, backing":   {ordered + "jcs.auxiliary.VC.attributes.FailoverServers=localhost:1", "ordered [LTCP VC] -1 0 0s 0", ""},
		"released":           {released, "replicate [LTCP] -1 0 0s 0", "note|MaxObjects=100000"},
		"released, limits":   {released + limits, "replicate [LTCP] -1 0 0s 0", "warning: f:3|prefix: MaxObjects=100000, MaxBytes=1M, MaxLifeSeconds=60"},
		"released, short":    {replicate + "MaxBytes=1M\nMaxLifeSeconds=60", "replicate [LTCP] -1 1048576 1m0s 0", ""},
		"released, more":     {replicate + ofDefault + "MaxObjects=2000000\n" + ofDefault + "Acks=1", "replicate [LTCP] 2000000 0 0s 1", ""},
		"released, remote":   {replicate + remote, "replicate [LTCP] -1 0 0s 0", "note|jcs.default=VC"},
		"invalidated":        {ofDefault + "Mode=invalidate", "ordered [LTCP] -1 0 0s 0", "note|Mode=invalidate"},
		"local":              {ofDefault + "Mode=local\n" + withMode, "ordered [LTCP] -1 0 0s 0", "note|Mode=local"},
		"local, short":       {"Mode=local\n" + withMode, " [] -1 0 0s 0", ""},
		"disk of JCS":        {diskFile(g3, "indexed", diskAttr+"DiskPath=/d"), " [A] -1 0 0s 0", ""},
		"Open-Xchange":       {string(stock), "ordered [LTCP] 1000000 0 0s 0", "note|IdleTime=1800|add jcs.region.RespDB0=LTCP"},
		"invalidated by map": {ordered + ofRegion + "Mode=invalidate\n" + ofRegion + "RespMap=1,a:*", "ordered [LTCP] -1 0 0s 0", "warning|database 1 is region r"},
	} {
		t.Run(name, func(t *testing.T) {
			c := parseTexts(x.text)
			r := c.DatabaseRegion()
			life := max(r.Attr.MaxLife, r.Attr.MaxIdle)
			if got := fmt.Sprintf("%s %v %d %d %v %d", r.Mode, r.Auxiliaries, r.MaxObjects, r.MaxBytes, life, r.Acks); got != x.want {
				t.Errorf("region settings = %s, want %s", got, x.want)
			}
			if r.Attr.Eternal != (life == 0) || r.UseShrinker || len(c.errs) > 0 {
				t.Errorf("region = %+v, errors = %v; want Eternal only without a TTL, no shrinker and no errors", r, c.errs)
			}
			said := ""
			c.Databases = append(c.databaseMap(), Database{Name: "9", Region: DatabasePrefix + "9"}) // as in a service with Redis clients
			for _, f := range c.DatabaseFindings() {
				said += f.Severity.String() + ": " + f.String()
				if !slices.Contains(CheckHost(Service{"s", c}), f) {
					t.Errorf("the check lacks %s", f)
				}
			}
			lacks := func(part string) bool { return !strings.Contains(said, part) }
			if (said == "") != (x.finding == "") || slices.ContainsFunc(strings.Split(x.finding, "|"), lacks) {
				t.Errorf("findings = %q, want %q", said, x.finding)
			}
		})
	}
}

func TestPositionOfDatabase(t *testing.T) {
	c := parseTexts(replicate + ofDefault + "MaxObjects=5\nMaxBytes=1M")
	if left, taken := c.Position("RespDB3", "MaxObjects"), c.Position("RespDB3", "MaxBytes"); left != (Pos{}) || taken != (Pos{"f", 3}) {
		t.Errorf("positions of MaxObjects and MaxBytes = %s and %s, want none and f:3", left, taken)
	}
}

func TestDeclaredDatabaseHasNoLimitOfKeys(t *testing.T) {
	for _, mode := range []string{"exact", "ordered", "replicate", "local"} {
		text := "jcs.region.RespDB2.cacheattributes.Mode=" + mode +
			"\njcs.region.R.cacheattributes.RespMap=3\njcs.region.R.cacheattributes.Mode=" + mode
		c, err := Parse(Source{Name: "cache.ccf", Data: []byte(text)})
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"RespDB2", "R"} {
			if r, _ := c.Region(name); r.MaxObjects != -1 {
				t.Errorf("%s, %s: MaxObjects = %d, want -1", name, mode, r.MaxObjects)
			}
		}
	}
}
