// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

// Remark is the code for a harmless difference in settings: one that does not affect what clients
// see.
const Remark = "remark"

var settingConditions = []*Condition{
	{
		Code: cache.FaultSettings, Level: Failure, Topic: TopicAgreement, Headline: "Settings differ", Fault: true,
		Check:    "regions",
		Sentence: "{value}",
		Why:      "clients get different answers from these hosts",
		Remedy:   "give all hosts the same value, and restart the changed hosts one at a time; a reload does not apply it",
		Find:     allOf(findSettings, compared(cache.FaultSettings)),
		Delay:    15 * time.Minute, AlertName: "LateralSettingsDiffer",
	},
	{
		Code: Remark, Level: OK, Topic: TopicAgreement, Headline: "Harmless difference",
		Sentence: "{value}",
		Why:      "clients get the same answers from all hosts",
		Remedy:   "give all hosts the same value, unless the difference is intended",
		Find:     findRemarks,
	},
	{
		Code: "persist-differs", Level: Warning, Advisory: true, Topic: TopicAgreement, Headline: "Persist differs", Check: "persistence",
		Sentence: "{value}",
		Why:      "after a stop of all hosts, the host without Persist serves no data if it starts first, and the writes that only it has received are lost",
		Remedy:   "give all hosts the same value, in the ccf or with --appendonly yes, and restart the changed hosts one at a time",
		Find:     EachNode(findUnequalPersist),
	},
	{
		Code: "persist-beside-small", Level: Warning, Advisory: true, Topic: TopicAgreement, Headline: "Partial copy", Delay: time.Minute,
		Sentence: "{node} evicts keys of {value} and has no files, while a peer has Persist",
		Why:      "a host that restarts may mistake that partial copy for all the data, so removed keys can return and writes can be lost",
		Remedy:   "give that host Persist and the same limits as the other hosts, or give the region Mode=ordered",
		Find:     EachNode(findSmallPeer),
	},
}

// ModeKey is the Problem.Key for hosts that differ in a region's mode.
const ModeKey = "Mode"

// PersistKey is the name of the setting that says whether a region is kept on disk, as it appears
// in a difference between hosts.
const PersistKey = "Persist"

// maxPlaces limits how many nodes a message lists for each value of a setting.
const maxPlaces = 3

// A settingConflict is a setting whose value differs between nodes.
type settingConflict struct {
	// effect describes the consequence for clients. It is "" if the difference is harmless.
	region, key, effect string
	// value → the nodes that have it, with the location in their configuration
	places map[string][]string
}

// settingConflicts groups the differences that all links report by setting, so that each setting is
// reported once.
func settingConflicts(nodes []cache.Status) (list []*settingConflict) {
	bySetting := map[[3]string]*settingConflict{}
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			for _, l := range e.Links {
				for _, d := range l.Differences {
					setting := [3]string{d.Region, d.Key, d.Effect}
					if bySetting[setting] == nil {
						bySetting[setting] = &settingConflict{region: d.Region, key: d.Key, effect: d.Effect, places: map[string][]string{}}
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

func (d *settingConflict) add(at cache.Party, s cache.Setting) {
	place := textfmt.Host(at.Host + "/" + at.Service)
	if s.Where != "" {
		place += " (" + s.Where + ")"
	}
	if !slices.Contains(d.places[s.Value], place) {
		d.places[s.Value] = append(d.places[s.Value], place)
	}
}

func (d *settingConflict) String() string {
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
		text = textfmt.Region(d.region) + ": " + text
	}
	return text
}

// Remarks describes the harmless differences in settings between the given nodes and their peers.
func Remarks(nodes ...cache.Status) (list []string) {
	for _, d := range settingConflicts(nodes) {
		if d.effect == "" {
			list = append(list, d.String())
		}
	}
	return list
}

// maxRemarks is the most remarks that are listed individually. Services of different kinds can have
// dozens, which are then only counted.
const maxRemarks = 3

func findRemarks(c *Cluster, report func(Problem)) {
	list := Remarks(c.Nodes...)
	if len(list) > maxRemarks {
		list = []string{fmt.Sprintf("%d settings differ in ways that change no answer; lateral doctor lists them", len(list))}
	}
	for _, text := range list {
		report(Problem{Value: text})
	}
}

func findSettings(c *Cluster, report func(Problem)) {
	for _, d := range settingConflicts(c.Nodes) {
		if d.effect == "" {
			continue
		}
		report(Problem{Region: d.region, Key: d.key, Value: d.String() + ": " + d.effect})
	}
}

// findUnequalPersist reports the peers that persist a shared region while this service does not, or
// the reverse.
func findUnequalPersist(st *cache.Status, report func(Problem)) {
	nouns := NounsOf(*st)
	regions := map[string][]string{} // description of the difference → the regions that it affects
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			for _, d := range l.Differences {
				if d.Key != PersistKey {
					continue
				}
				text := fmt.Sprintf("Persist is %s in %s, and %s in %s", d.Here.Value, st.Service, d.There.Value, textfmt.Host(processName(l.To)))
				regions[text] = append(regions[text], nouns.Name(d.Region))
			}
		}
	}
	for _, text := range slices.Sorted(maps.Keys(regions)) {
		report(Problem{Value: text, Details: []string{nouns.Region() + "s: " + strings.Join(regions[text], ", ")}})
	}
}

// findSmallPeer reports the replicated regions of which this node holds only a partial copy,
// without files, while a peer keeps the region on disk. The copy counts as partial if this node has
// evicted keys from it.
func findSmallPeer(st *cache.Status, report func(Problem)) {
	keptElsewhere := map[string]bool{}
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			for _, d := range l.Differences {
				keptElsewhere[d.Region] = keptElsewhere[d.Region] || (d.Key == PersistKey && d.There.Value == "true")
			}
		}
	}
	for i := range st.Regions {
		r := &st.Regions[i]
		if keptElsewhere[r.Region] && coherence.Mode(r.Mode) == coherence.Replicate && r.Stats.Evictions > 0 {
			report(Problem{Value: textfmt.Region(r.Region)})
		}
	}
}
