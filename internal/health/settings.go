// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/cache"
)

// ModeKey is the Key of a difference in the mode of a region.
const ModeKey = "Mode"

// PersistKey is the Key of a difference in whether a region is kept on disk.
const PersistKey = "Persist"

// NoOrderedMode stands in place of the line of a peer's Mode, if no line could make that ordered.
const NoOrderedMode = "an earlier release, which has no Mode=ordered"

// maxPlaces bounds the nodes that are named for one value of a setting.
const maxPlaces = 3

// A dispute is one setting with its values on the nodes that differ in it.
type dispute struct {
	region, key, effect string
	places              map[string][]string // value → nodes, each with its line
}

// disputes joins the differences of all links, so that each setting is reported once.
func disputes(nodes []cache.Status) (list []*dispute) {
	bySetting := map[[3]string]*dispute{}
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			for _, l := range e.Links {
				for _, d := range l.Differences {
					setting := [3]string{d.Region, d.Key, d.Effect}
					if bySetting[setting] == nil {
						bySetting[setting] = &dispute{d.Region, d.Key, d.Effect, map[string][]string{}}
						list = append(list, bySetting[setting])
					}
					bySetting[setting].add(l.From, d.Here)
					bySetting[setting].add(l.To, d.There)
				}
			}
		}
	}
	return list
}

func (d *dispute) add(at cache.Party, s cache.Setting) {
	place := at.Host + "/" + at.Service
	if s.Where != "" {
		place += " (" + s.Where + ")"
	}
	if !slices.Contains(d.places[s.Value], place) {
		d.places[s.Value] = append(d.places[s.Value], place)
	}
}

func (d *dispute) String() string {
	var values []string
	for _, value := range slices.Sorted(maps.Keys(d.places)) {
		places := slices.Sorted(slices.Values(d.places[value]))
		text := value + " on " + strings.Join(places[:min(len(places), maxPlaces)], ", ")
		if len(places) > maxPlaces {
			text += fmt.Sprintf(" and %d more", len(places)-maxPlaces)
		}
		values = append(values, text)
	}
	text := d.key + " is " + strings.Join(values, ", but ")
	if d.region != "" {
		text = "region " + d.region + ": " + text
	}
	return text
}

// Remarks lists the differences in settings between some nodes and their peers that change no
// answer.
func Remarks(nodes ...cache.Status) (list []string) {
	for _, d := range disputes(nodes) {
		if d.effect == "" {
			list = append(list, d.String())
		}
	}
	return list
}

// maxRemarks is how many remarks a verdict lists. Services of different kinds have dozens.
const maxRemarks = 3

// FewRemarks returns the Remarks as a verdict has them among its notes.
func FewRemarks(nodes []cache.Status) []string {
	list := Remarks(nodes...)
	if len(list) <= maxRemarks {
		return list
	}
	return []string{fmt.Sprintf("%d settings differ in ways that change no answer; lateral doctor lists them", len(list))}
}

// faults returns why clients of some nodes get wrong answers or errors.
func faults(nodes []cache.Status) (list []cache.Fault) {
	for _, d := range disputes(nodes) {
		if d.effect != "" {
			list = append(list, cache.Fault{Kind: cache.FaultSettings, Region: d.region, Key: d.key, Text: d.String() + ": " + d.effect})
		}
	}
	for _, n := range nodes {
		if p := n.Persistence; p != nil && len(p.Problems) > 0 {
			list = append(list, cache.Fault{Kind: cache.FaultDisk, Text: fmt.Sprintf("%s/%s: %s", n.Host, n.Service, strings.Join(p.Problems, "; "))})
		}
		for i := range n.Regions {
			if text := unwritable(&n, &n.Regions[i]); text != "" {
				list = append(list, cache.Fault{Kind: cache.FaultUnwritable, Region: n.Regions[i].Region, Text: text})
			}
		}
	}
	return list
}

func unwritable(n *cache.Status, r *cache.RegionStatus) string {
	why := r.Unwritable
	if r.Exact != nil && r.Exact.Joining { // it is unready, and its group works
		return ""
	}
	if r.Exact != nil {
		why = cmp.Or(why, r.Exact.Problem) // released services report only that
	}
	if r.Exact != nil && strings.Contains(why, "recover the region") {
		why += " (lateral recover " + r.Region + ")"
	}
	switch {
	case why == "":
		return ""
	case r.Exact != nil:
		return fmt.Sprintf("exact region %s refuses commands in %s: %s", r.Region, n.Service, why)
	}
	return fmt.Sprintf("region %s takes no writes in %s: %s", r.Region, n.Service, why)
}
