// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"strconv"
	"strings"
)

// A PortRange is a range of TCP ports, including both ends. The zero value is empty.
type PortRange struct {
	First int `json:"first"`
	Last  int `json:"last"`
}

// Len returns the number of ports.
func (p PortRange) Len() int {
	if p.First == 0 {
		return 0
	}
	return p.Last - p.First + 1
}

// String returns the range as FIRST-LAST.
func (p PortRange) String() string { return fmt.Sprintf("%d-%d", p.First, p.Last) }

func (p PortRange) overlaps(o PortRange) bool {
	return p.Len() > 0 && o.Len() > 0 && p.First <= o.Last && o.First <= p.Last
}

const maxReconnectPorts = 100

func (r *reader) readReconnectPorts(b *block, l *Lateral) {
	const name = "ReconnectPorts"
	text := javaTrim(b.text(scopeLateral, name))
	if text == "" {
		return
	}
	from, to, _ := strings.Cut(text, "-")
	first, errFirst := strconv.ParseUint(javaTrim(from), 10, 16)
	last, errLast := strconv.ParseUint(javaTrim(to), 10, 16)
	ports := PortRange{int(first), int(last)}
	if errFirst != nil || errLast != nil || ports.Len() < 2 || ports.Len() > maxReconnectPorts {
		r.reportKey(b, Error, name, quote(text), fmt.Sprintf("it is not a range of 2 to %d ports", maxReconnectPorts), "write FIRST-LAST, such as 57600-57619")
		return
	}
	l.ReconnectPorts = ports
}

// checkReconnectPorts reports an error if the ReconnectPorts of a include a port of b. JCS 1.3 redials
// every port that it has ever been offered, and would send its changes to the wrong endpoint.
func checkReconnectPorts(fs *findings, a, b Auxiliary) {
	ports, other := a.Lateral.ReconnectPorts, b.Lateral
	if ports.overlaps(other.ReconnectPorts) || ports.overlaps(PortRange{other.TcpListenerPort, other.TcpListenerPort}) {
		fs.add(Error, a.posOf("ReconnectPorts"), a.key("ReconnectPorts"), fmt.Sprintf("%s includes a port of %s, at %s", ports, b.Name, b.Where),
			"Java nodes would send changes to the wrong endpoint", "give each endpoint on a host its own range")
	}
}
