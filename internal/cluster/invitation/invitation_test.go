// SPDX-License-Identifier: Apache-2.0

package invitation

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"lateral/internal/base/ccf"
	"lateral/internal/ops/sysinfo"
)

func TestParseAsPasted(t *testing.T) {
	for _, addresses := range [][]string{nil, {"10.0.0.1:7462"}, {"[fd00::1]:7500", "peers.example.org:7462"}} {
		want := New("shop eu:1@x", addresses)
		line := want.Text()
		wide := []byte{0xff, 0xfe}
		for _, unit := range utf16.Encode([]rune(line + "\r\n")) {
			wide = append(wide, byte(unit), byte(unit>>8))
		}
		for _, text := range []string{line, " " + line + "\r\n", "lateral join '" + line + "'", "\ufeff" + line + "\u00a0\n",
			"Paste this:\n\necho " + line + " | sudo lateral join -\n", `LATERAL_JOIN="` + line + `"`, string(wide)} {
			if got, err := Parse(text); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("Parse(%q) = %v, %v, want the original invitation", text, got, err)
			}
		}
	}
}

func TestParseErrorsDoNotRevealTheSecret(t *testing.T) {
	v := New("shop", []string{"10.0.0.1:7462"})
	line, key := v.Text(), v.Secret.Text()
	damaged := map[string]string{
		"10.0.0.1":                             "no invitation",
		strings.Replace(line, key, key[1:], 1): "secret",
		strings.Replace(line, "shop", "%24%7BHOME%7D", 1):  "name",
		strings.Replace(line, "shop", "a%0Ab", 1):          "name",
		strings.Replace(line, "10.0.0.1", "0.0.0.0", 1):    "HOST:PORT",
		line + strings.Repeat(",10.0.0.2:1", MaxAddresses): "more than",
		line + strings.Repeat(" ", maxText):                "more than",
	}
	for end := len(scheme); end <= strings.LastIndex(line, ":")+1; end++ {
		damaged[line[:end]] = "truncated"
	}
	for text, want := range damaged {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), key[1:20]) {
			t.Errorf("%.120q: %v, want %q", text, err, want)
		}
	}
}

func TestNewClustersDiffer(t *testing.T) {
	if a, b := New("", nil), New("", nil); a.Cluster == b.Cluster || a.Secret == b.Secret {
		t.Errorf("invitations %v and %v share a cluster name or a secret", a, b)
	}
}

func TestOwnAddresses(t *testing.T) {
	up := func(name string, prefixes ...string) sysinfo.Interface {
		i := sysinfo.Interface{Name: name, Up: name != "down", Loopback: name == "lo"}
		for _, p := range prefixes {
			i.Addrs = append(i.Addrs, netip.MustParsePrefix(p))
		}
		return i
	}
	for want, interfaces := range map[string][]sysinfo.Interface{
		"10.1.0.2:7 203.0.113.5:7": {up("lo", "127.0.0.1/8"), up("eth0", "203.0.113.5/24", "2001:db8::5/64"), up("docker0", "172.17.0.1/16"),
			up("down", "10.9.0.1/24"), up("eth1", "10.1.0.2/16", "169.254.1.1/16")},
		"[2001:db8::5]:7": {up("eth0", "fe80::1/64", "2001:db8::5/64")},
		"":                {up("lo", "127.0.0.1/8")},
	} {
		if got := strings.Join(OwnAddresses(interfaces, 7), " "); got != want {
			t.Errorf("OwnAddresses = %q, want %q", got, want)
		}
	}
}

// Any invitation that Parse accepts survives a round trip through Text, and its overrides give the
// same settings when read from a cache.ccf.
func FuzzParse(f *testing.F) {
	f.Add(New("shop", nil).Text())
	f.Add(New("shop eu", []string{"10.0.0.1:7462", "[fd00::1]:1", "peers.example.org:7500"}).Text())
	f.Fuzz(func(t *testing.T, text string) {
		v, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(v.Text()); err != nil || !reflect.DeepEqual(again, v) {
			t.Fatalf("%v is read as %v: %v", v, again, err)
		}
		file := "jcs.default.cacheattributes.Mode=ordered\n"
		for key, value := range v.Overrides() {
			file += key + "=" + value + "\n"
		}
		c, err := ccf.Parse(ccf.Source{Name: "f", Data: []byte(file)})
		if err != nil { // the ccf parser may reject the settings
			return
		}
		l := c.Auxiliaries[0].Lateral
		if l.ClusterName != v.Cluster || l.ClusterSecret != v.Secret.Text() || len(l.InvitedBy) != len(v.Addresses) || l.TcpListenerPort != v.Port() {
			t.Fatalf("invitation %v gives different settings: %+v", v, l)
		}
	})
}
