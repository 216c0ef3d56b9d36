// SPDX-License-Identifier: Apache-2.0

package ccf

import "testing"

func TestReconnectPorts(t *testing.T) {
	for text, want := range map[string]int{"57600-57619": 20, "57600 - 57601 ": 2, "57600": 0, "57619-57600": 0, "0-10": 0, "1024-65535": 0, "65530-65540": 0, "57600:57619": 0} {
		c, err := Parse(Source{Name: "cache.ccf", Data: []byte(base(g13) + "jcs.auxiliary.LTCP.attributes.ReconnectPorts=" + text + "\n")})
		if (err == nil) != (want > 0) {
			t.Errorf("%q: error = %v, want %d ports", text, err, want)
		} else if a, _ := c.Auxiliary("LTCP"); err == nil && a.Lateral.ReconnectPorts.Len() != want {
			t.Errorf("%q = %v, want %d ports", text, a.Lateral.ReconnectPorts, want)
		}
	}
}

// CheckHost reports nothing for a zero Config, not even that no region is shared.
func TestUnreadConfigHasNoFindings(t *testing.T) {
	if got := CheckHost(Service{Config: &Config{}}); len(got) > 0 {
		t.Errorf("findings = %v, want none", got)
	}
}
