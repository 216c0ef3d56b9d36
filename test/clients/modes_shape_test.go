// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"lateral/internal/testutil/respconn"
)

// A shape is a set of facts about a reply: its types, field names and flags, without addresses, IDs and times.
type shape map[string]bool

// comparedValues lists the reply fields whose exact values are compared between Valkey and Lateral.
var comparedValues = strings.Fields(`flags role role-reported health mode proto num-slaves num-other-sentinels master-link-status redirect
	redis_mode master0 sentinel_masters cluster_enabled cluster-enabled cluster_state cluster_known_nodes cluster_size cluster_slots_assigned cluster_slots_ok`)

var (
	nodeID    = regexp.MustCompile(`[0-9a-f]{40}`)
	ipAndPort = regexp.MustCompile(`\d+\.\d+\.\d+\.\d+([: ]\d+(@\d+)?)?`)
	number    = regexp.MustCompile(`\b\d+\b`)
)

func withoutAddresses(text string) string {
	return ipAndPort.ReplaceAllString(nodeID.ReplaceAllString(text, "ID"), "ADDRESS")
}

func generalize(text string) string { return number.ReplaceAllString(withoutAddresses(text), "N") }

// shapeOf reduces a reply to its types, field names and flags, so that different servers can be compared.
func shapeOf(request string, r respconn.Reply) shape {
	s := shape{}
	if strings.HasSuffix(request, " help") || strings.HasPrefix(request, "command") { // the servers support different commands, so compare only the reply type
		r.Items = nil
	}
	s.add("", r)
	return s
}

func (s shape) add(path string, r respconn.Reply) {
	path += string(r.Type)
	switch {
	case r.Null:
		s[path+"null"] = true
	case r.Type == '-':
		s[path+strings.Fields(r.Text)[0]] = true
	case r.Type == '+':
		s[path+r.Text] = true
	case hasFields(r):
		for i := 0; i < len(r.Items); i += 2 {
			name, value := r.Items[i].Text, r.Items[i+1]
			if slices.Contains(comparedValues, name) {
				// Ignore the master_down flag, which Valkey keeps for an unpredictable time after a
				// failover.
				s[path+name+"="+strings.TrimSuffix(value.String(), ",master_down")] = true
			} else {
				s.add(path+name, value)
			}
		}
	case r.Items != nil:
		s[fmt.Sprint(path, "length=", len(r.Items))] = true
		for _, item := range r.Items {
			s.add(path, item)
		}
	default:
		s[path] = true
		for line := range strings.Lines(strings.TrimPrefix(r.Text, "txt:")) {
			s.addLine(path, strings.TrimSpace(line), strings.HasSuffix(line, "\r\n"))
		}
	}
}

// hasFields reports whether a reply is a map, or the list that stands for a map in RESP2.
func hasFields(r respconn.Reply) bool {
	firstFields := []string{"name", "server", "slots", "id", "flags", "cluster-enabled"}
	return len(r.Items) > 1 && (r.Type == '%' || slices.Contains(firstFields, r.Items[0].Text))
}

func (s shape) addLine(path, line string, ofInfo bool) {
	name, value, _ := strings.Cut(line, ":")
	switch {
	case strings.HasPrefix(line, "id="): // CLIENT LIST
		s[path+"client"] = true
	case !ofInfo:
		s[path+generalize(line)] = true
	case slices.Contains(comparedValues, name):
		s[path+name+"="+withoutAddresses(value)] = true
	case strings.HasPrefix(name, "sentinel_"), strings.HasPrefix(name, "cluster_"):
		s[path+name] = true
	}
}

// without returns the facts that another shape lacks.
func (s shape) without(other shape) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(fact string) bool { return other[fact] })
}
