// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	ofRegion = "jcs.region.r.cacheattributes."
	ofPeers  = "jcs.auxiliary.LTCP.attributes."
	withMode = ofRegion + "Mode=replicate\n"
)

// realFiles are configuration files with typical variations and mistakes. shown is the end of a line
// that config show must print, and finding is the only expected error or warning.
var realFiles = []struct{ text, shown, finding string }{
	{"jcs.default=DC\njcs.region.r=DC\njcs.auxiliary.DC.attributes.DiskPath=/d", "jcs.region.r=", "warning: f:1|DC is not defined|remove DC"},
	{"jcs.region.r=\n" + ofRegion + "MaxObjects=3000", "MaxObjects=3000", "warning|jcs.default: missing"},
	{"# jcs.default=\n", "jcs.default=", "warning|nothing is set"},
	{"port 6379\nsave 60", "", "error|not a cache.ccf"},
	{strings.ReplaceAll(diskFile(g13, "indexed", diskAttr+"DiskPath=/d"), "=org", "=\n  org"), "jcs.default=", "warning: f:2|next line (also line 4)"},
	{"jcs.default=A\njcs.auxiliary.A=com.example.Factory", "jcs.default=", "warning|is not the factory|remove A"},
	{strings.Replace(base(g3), "TCPLateralCache", "Other", 1), "jcs.default=", "warning|skips the auxiliary"},
	{strings.Replace(base(g4), "LateralTCPCacheA", "OtherA", 1), "jcs.default=LTCP", "warning|not the class"},
	{base(g13) + strings.NewReplacer("jcs.default=LTCP", "", "region.r", "region.s", "LTCP", "B").Replace(base(g13)), "jcs.region.s=LTCP", "warning|which LTCP also uses"},
	{base(g13) + strings.NewReplacer("jcs.default=LTCP", "", "region.r", "region.s", "LTCP", "B").Replace(base(g13)+ofPeers+"ClusterSecretFile=s"), "", "error|cannot share"},
	{strings.Replace(base(g13), "LTCP", "LTCP # all, really", 1), "jcs.default=", "warning|line of its own"},
	{"jcs.default=\njcs.usr=\njcs.usr.cacheattributes.MaxObjects=1", "", "warning|did you mean jcs.region.usr?"},
	{"jcs.default=\njcs.region.Köln=\njcs.region.Köln.cacheattributes.MaxObjects=1", "KÃ¶ln=", `warning|ö as \u00f6`},
	{"jcs.default=\njcs.region.K\xf6ln=\njcs.region.K\xf6ln.cacheattributes.MaxObjects=1", "Köln=", ""},
	{withMode + "# K\xf6ln", "Mode=replicate", ""},
	{withMode + ofPeers + "ClusterName=K\xf6ln", "", "error: f:2|not UTF-8"},
	{withMode + ofPeers + `ClusterName=Köln\u00e4`, "ClusterName=Kölnä", ""},
	{"\ufeffjcs.region.Köln.cacheattributes.Mode=local", "Köln=", ""},
	{"\xff\xfe" + strings.Join(strings.Split(withMode, ""), "\x00") + "\x00", "Mode=replicate", ""},
	{"jcs.default=\njcs.default.elementattributes.IsEternal=FALSE\njcs.default.elementattributes.MaxLife=60", "MaxLife=60", ""},
	{base(g13) + ofRegion + "MaxObjects=\u00a05000", ofRegion + "MaxObjects=100", "warning|non-breaking space|default applies"},
	{base(g13) + ofRegion + "MaxObjects\xa0=5000", "", "warning|non-breaking space|in the key"},
	{base(g13) + "jcs.default.cacheattributes.MaxObjects=7\njcs.region.r.cacheattributes=", ofRegion + "MaxObjects=7", "warning|not the class"},
	{base(g13) + ofPeers + "TcpServers=a:1;b:1", "TcpServers=", "warning|by commas"},
	{base(g3) + ofPeers + "TcpServers=tcp://a:1", "TcpServers=", "warning|without a scheme"},
	{base(g3) + ofPeers + "TcpServers=a:1 ", "jcs.default=", "warning|remove the blank"},
	{base(g3) + ofPeers + "TcpListenerHost=10.0.0.1 ", "Host=10.0.0.1", "warning|blanks"},
	{base(g3) + ofPeers + "TcpListenerHost=0.0.0.0:1110", "", "error|has a port"},
	{base(g3) + ofPeers + "UdpDiscoveryAddr=127.0.0.1", "jcs.default=", "warning|without this auxiliary"},
	{base(g2) + ofRegion + "DiskUsagePattern=UPDATE", "Name=UPDATE", ""},
	{diskFile(g3, "indexed", diskAttr+"DiskPath=/d\n"+diskAttr+"DiskLimitType=SIZE"), "Name=SIZE", ""},
	{diskFile(g3, "indexed", diskAttr+"DiskPath=${catalina.base}/x"), "Path=/x", `warning|go to "/x"|-D catalina.base`},
	{diskFile(g3, "indexed", diskAttr+"DiskPath=~/x"), "/~/x", "warning|not expanded"},
	{diskFile(g3, "indexed", diskAttr+`DiskPath=C:\temp`), "", "warning|backslash"},
	{diskFile(g3, "indexed", diskAttr+`DiskPath="/d"`), "", "warning|remove the quotes"},
	{base(g13) + ofPeers + "ListenOnly=yes", "ListenOnly=true", ""},
	{base(g13) + ofPeers + "listenonly=\u00a0“On” # for now", "ListenOnly=true", ""},
	{base(g13) + ofPeers + "ListenOnly=", "", "error|neither true nor false"},
	{base(g13) + ofPeers + "ClusterSecretFile=\n /s", "", "error|next line"},
	{base(g13) + ofPeers + "ClusterSecretFile=${s}", "", "error|not defined"},
	{base(g13) + ofPeers + "AdvertiseHost=0.0.0.0", "", "error|cannot dial"},
	{base(g13) + ofPeers + "AdvertiseHost=10.0.0.1/24", "", "error|mask"},
	{base(g13) + ofPeers + "AdvertiseHost=10.0.0.1 # eth0", "", "error|comment"},
	{base(g13) + ofPeers + "ClusterName=" + strings.Repeat("x", 129), "", "error|128 bytes"},
	{base(g13) + ofPeers + "Interface=a; b c,d", "Interface=a,b,c,d", ""},
	{base(g13) + ofPeers + "LinkTimeout=30000", "LinkTimeout=30s", "warning|no unit"},
	{withMode + ofRegion + "StaleMax=10", "", "error|write 10s"},
	{withMode + ofRegion + "StaleMax=1m5s", "StaleMax=65s", ""},
	{withMode + ofRegion + "StaleMax=pt65s", "StaleMax=65s", ""},
	{withMode + ofRegion + "StaleMax=2 hours", "", "error|not a duration|2h or 7d"},
	{withMode + "jcs.region.r.elementattributes.MaxLife=7d", "MaxLifeSeconds=604800", ""},
	{withMode + ofRegion + "MaxBytes=1.5 gb", "MaxBytes=1536M", ""},
	{withMode + ofRegion + "MaxBytes=1.024M", "", "error|separators"},
	{withMode + ofRegion + "MaxObjects=10,000", "", "error|separators"},
	{withMode + ofRegion + "Lease=1h", "Lease=60s", "warning"},
	{withMode + ofRegion + `RespMap="0";session:* 2`, "RespMap=0,session:*,2", ""},
	{withMode + ofRegion + "RespMap=0,70000", "", "error: f:2|70000"},
	{withMode + ofRegion + "RespMap=0,00", "", "error: f:2|already mapped"},
	{withMode + "jcs.region.r.elementattributes.maxlife=2h", "MaxLifeSeconds=7200", ""},
	{withMode + ofPeers + "TcpServers=a:1; b:1 [::1]:2 ", "TcpServers=a:1,b:1,[::1]:2", ""},
	{withMode + "jcs.auxiliary.LTPC.attributes.ClusterSecretFile=s", "", "error: f:2|LTCP"},
}

func TestRealFiles(t *testing.T) {
	for _, x := range realFiles {
		t.Run(x.text[max(0, len(x.text)-30):], func(t *testing.T) {
			c := parse(x.text)
			wantOne(t, c, x.finding)
			if !slices.ContainsFunc(c.Effective(), func(s Setting) bool { return strings.HasSuffix(s.Key+"="+s.Value, x.shown) }) {
				t.Errorf("effective settings lack %s", x.shown)
			}
			for _, f := range slices.Concat(c.errs, c.Findings) {
				if strings.Contains(f.Do, "LateralTCPCacheFactory") {
					t.Errorf("the advice opens a port: %s", f)
				}
			}
		})
	}
}

func TestSystemProperties(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for text, want := range map[string]string{"${user.dir}": dir, "${java.io.tmpdir}/x": os.TempDir() + "/x"} {
		c := parse(diskFile(g3, "indexed", "user.dir=/ignored\n"+diskAttr+"DiskPath="+text))
		if got := c.Auxiliaries[0].Disk.Path; got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
}

// Exceeding the limit on findings neither rejects a file nor skips its remaining lines.
func TestManyWarnings(t *testing.T) {
	var text strings.Builder
	for i := range maxFindings + 1 {
		fmt.Fprintf(&text, "jcs.region.n%d=\njcs.region.n%[1]d.elementattributes.IdleTime=1\n", i)
	}
	c := parse(text.String() + base(g13))
	if len(c.errs) > 0 || len(c.Findings) != maxFindings+1 || c.Auxiliaries[0].Lateral.TcpListenerPort != 57462 {
		t.Errorf("got %d findings and errors %v, want %d findings, no errors and the last line applied", len(c.Findings), c.errs, maxFindings+1)
	}
}
