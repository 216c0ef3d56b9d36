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
		limits = ofDefault + "MaxBytes=1M\njcs.default.elementattributes.MaxLifeSeconds=60\n"
		remote = "jcs.default=VC\njcs.auxiliary.VC=" + valkeyFactory + "\njcs.auxiliary.VC.attributes.FailoverServers=localhost:1\n"
	)
	stock, err := os.ReadFile("../../../ccf/stock/admindaemon/cache.ccf")
	if err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct{ text, want, finding string }{ // want: Mode, auxiliaries, MaxObjects, MaxBytes, TTL, Acks
		"ordered":            {ordered, "ordered [LTCP] -1 0 0s 0", ""},
		"ordered, limits":    {ordered + limits + ofDefault + "MaxObjects=5", "ordered [LTCP] -1 0 0s 0", "note|MaxBytes=1M, MaxObjects=5, MaxLifeSeconds=60"},
		"ordered, short":     {ordered + "MaxBytes=1M\nMaxObjects=5\nMaxLifeSeconds=60", "ordered [LTCP] 5 1048576 1m0s 0", ""},
		"ordered, disk":      {ordered + "DiskPath=/d", "ordered [LTCP] -1 0 0s 0", ""},
		"local, disk":        {"Mode=local\nDiskPath=/d", "local [DC] -1 0 0s 0", ""},
		"only a disk":        {"jcs.auxiliary.DC.attributes.DiskPath=/d", "ordered [LTCP] -1 0 0s 0", ""},
		"remote":             {remote, "ordered [LTCP] -1 0 0s 0", ""},
		"ordered, backing":   {ordered + "jcs.auxiliary.VC.attributes.FailoverServers=localhost:1", "ordered [LTCP VC] -1 0 0s 0", ""},
		"not persisted":      {ordered + ofDefault + "Persist=false", "ordered [LTCP] -1 0 0s 0", "warning|kept on disk despite"},
		"replicated":         {replicate + limits + ofDefault + "Acks=1", "ordered [LTCP] -1 0 0s 0", "note|Mode=replicate"},
		"replicated, short":  {"Mode=replicate\nAcks=1\nMaxBytes=1M\nMaxLifeSeconds=60", "replicate [LTCP] -1 1048576 1m0s 1", ""},
		"replicated, remote": {"Mode=replicate\n" + remote, "replicate [LTCP] -1 0 0s 0", ""},
		"invalidated":        {ofDefault + "Mode=invalidate", "ordered [LTCP] -1 0 0s 0", "note|Mode=invalidate"},
		"invalidated, short": {"Mode=invalidate", "ordered [LTCP] -1 0 0s 0", "note|Mode=invalidate"},
		"local":              {ofDefault + "Mode=local\n" + withMode, "ordered [LTCP] -1 0 0s 0", "note|Mode=local"},
		"local, short":       {"Mode=local\n" + withMode, "local [] -1 0 0s 0", ""},
		"no endpoint":        {"jcs.default=", "ordered [LTCP] -1 0 0s 0", ""},
		"sends only":         {withMode + "\njcs.auxiliary.LTCP.attributes.Receive=false", "ordered [LTCPDB] -1 0 0s 0", ""},
		"disk of JCS":        {diskFile(g3, "indexed", diskAttr+"DiskPath=/d"), "ordered [LTCP] -1 0 0s 0", ""},
		"Open-Xchange":       {string(stock), "ordered [LTCP] -1 0 0s 0", "note|MaxObjects=1000000|IdleTime=1800"},
		"invalidated by map": {ordered + ofRegion + "Mode=invalidate\n" + ofRegion + "RespMap=1,a:*", "ordered [LTCP] -1 0 0s 0", "warning|database 1 is region r"},
	} {
		t.Run(name, func(t *testing.T) {
			c := parseTexts(x.text)
			c.AddDatabaseEndpoint()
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

// A declared database keeps its own lines and the short keys, and nothing that restricts it in jcs.default.
func TestDeclaredDatabaseIgnoresDefaults(t *testing.T) {
	const (
		defaults = replicate + ofDefault + "MaxObjects=5\n" + ofDefault + "Persist=false\njcs.default.elementattributes.IdleTime=60\nMaxLifeSeconds=7\n"
		first    = "jcs.region.RespDB0.cacheattributes."
	)
	for name, x := range map[string]struct{ text, region, want string }{ // want: Mode, MaxObjects, MaxBytes, MaxLife, MaxIdle, Persist
		"by name":            {first + "MaxBytes=1K", "RespDB0", "ordered -1 1024 7s 0s true"},
		"own limits":         {first + "MaxObjects=9\n" + first + "Persist=false", "RespDB0", "ordered 9 0 7s 0s false"},
		"own mode":           {first + "Mode=replicate", "RespDB0", "replicate 5 0 7s 1m0s false"},
		"by RespMap":         {ofRegion + "Mode=ordered\n" + ofRegion + "RespMap=0", "r", "ordered -1 0 7s 0s true"},
		"exact":              {ofRegion + "Mode=exact\n" + ofRegion + "RespMap=lock:*", "r", "ordered -1 0 7s 0s true"},
		"by flag":            {ofRegion + "Mode=ordered", "r", "ordered -1 0 7s 0s true"},
		"a cache":            {ofRegion + "RespMap=page:*", "r", "replicate 5 0 7s 1m0s false"},
		"undeclared":         {"", "RespDB7", "ordered -1 0 7s 0s true"},
		"undeclared, cached": {"", "other", "replicate 5 0 7s 1m0s false"},
	} {
		c := parseTexts(defaults + x.text)
		c.MapRegion(x.region, nil)
		c.Databases = []Database{{Name: "0", Region: x.region}}
		c.PersistDatabases()
		r, _ := c.Region(x.region)
		if got := fmt.Sprint(r.Mode, " ", r.MaxObjects, r.MaxBytes, r.Attr.MaxLife, r.Attr.MaxIdle, r.Persist); got != x.want || len(c.errs) > 0 {
			t.Errorf("%s: settings = %s, errors = %v; want %s", name, got, c.errs, x.want)
		}
	}
}

// A Go program that opens RespDB0 gets the database of the services that use the same file.
func TestDatabaseOfNodeWithoutRedisClients(t *testing.T) {
	c := parseTexts(replicate + ofDefault + "MaxObjects=5\n" + ofRegion + "Mode=ordered\n" + ofRegion + "Persist=true")
	if r, declared := c.Region("RespDB0"); declared || r.Mode != ModeOrdered || r.MaxObjects != -1 || !r.Persist {
		t.Errorf("RespDB0 = %+v, declared = %t; want an undeclared database that is ordered, unlimited and persistent", r, declared)
	}
}
