// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Codes of conditions of exact regions.
const (
	Refusing = "refusing"
	Fragile  = "fragile"
)

// exactConditions lists causes before their effects, because lateral doctor shows only the first
// problem of a Raft group.
var exactConditions = []*Condition{
	{
		Code: "exact-disk", Level: Warning, Topic: TopicLoss, Headline: "Member's disk fails", Check: "exact", Only: InDoctor,
		Sentence: exactSentence,
		Why:      "a member acknowledges only what is on its disk",
		Remedy:   "free disk space for {arg}, or repair the disk; the member then resumes by itself",
		Find: eachExactGroup(func(x *Exact, report func(Problem)) {
			if x.Disk != nil && x.Disk.Problem != "" {
				report(Problem{Subject: x.Disk.Dir, Value: x.Disk.Problem})
			}
		}),
	},
	{
		// Stopping a host could lose the only replica while a member is catching up, or while a
		// required voter is missing.
		Code: "catching-up", Level: Warning, Topic: TopicAgreement, Headline: "Member catches up", Unsettled: true, Check: "exact", Only: InDoctor,
		Sentence: exactSentence,
		Why:      "this member has not caught up with its group",
		Remedy:   "wait for lateral mesh to pass before you stop a host; if the member does not catch up, its link or host is slower than the writes",
		Find: eachExactGroup(func(x *Exact, report func(Problem)) {
			if x.Joining || x.Pending != "" {
				report(Problem{Value: cmp.Or(x.Pending, x.Problem), Why: x.Pending})
			}
		}),
	},
	{
		Code: Refusing, Level: Failure, Topic: TopicMesh, Headline: "Commands refused", Sampled: true,
		Check: "exact", Only: InOverview | InDoctor | InAlerts, Lenient: InDoctor,
		Sentence: "{region} refuses commands",
		Why:      "every command needs one group with a quorum of its voters",
		Remedy:   "restore the missing members or links; if most voters are gone for good:\n    lateral recover {arg}",
		Find: eachExactGroup(func(x *Exact, report func(Problem)) {
			if Refuses(&x.ExactStatus) {
				report(Problem{Details: []string{x.Problem}})
			}
		}),
		Delay: time.Minute, Alert: Alert{"LateralExactUnavailable", "lateral_exact_available == 0 unless on (instance, region) lateral_region_ready == 0",
			"The exact region {{ $labels.region }} of {{ $labels.instance }} has no quorum",
			"Its commands are refused. lateral mesh lists the missing voters."},
	},
	{
		Code: "exact-damaged", Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Member's files damaged", Check: "exact", Only: InDoctor,
		Sentence: exactSentence,
		Why:      "this member's files were damaged, and it has created new files",
		Remedy:   "check the disk, and remove the files *.damaged in {arg}",
		Find: eachExactGroup(func(x *Exact, report func(Problem)) {
			if x.Disk != nil && x.Disk.Damage != "" {
				report(Problem{Subject: x.Disk.Dir, Value: x.Disk.Damage})
			}
		}),
	},
	{
		Code: "exact-at-risk", Level: Warning, Advisory: true, Topic: TopicMesh, Headline: "Group at risk", Check: "exact", Only: InDoctor,
		Sentence: exactSentence,
		Why:      "a failure can stop the region or split it",
		Remedy:   "hold the region on at least three hosts, with the same settings and a state directory on a disk",
		Find: eachExactGroup(func(x *Exact, report func(Problem)) {
			for _, warning := range x.Warnings {
				report(Problem{Value: warning})
			}
		}),
	},
	{
		Code: Fragile, Level: Warning, Topic: TopicMesh, Headline: "No spare host", Sampled: true, Only: InOverview | InAlerts,
		Sentence: "{region} has no spare host",
		Why:      "the region has lost voters, and the loss of one more host can stop it",
		Remedy:   "start the missing node, or a new node on another host; lateral mesh lists the voters",
		Delay:    5 * time.Minute, Alert: Alert{"LateralExactVoterMissing", "lateral_exact_voters_missing > 0 and lateral_exact_available == 1",
			"The exact region {{ $labels.region }} of {{ $labels.instance }} lacks {{ $value }} voters",
			"The region works, but another failure may stop it. Start the host again, or remove it with lateral forget."},
	},
}

const exactSentence = "exact {region}: {value}"

// eachExactGroup returns a Finder that calls find for each entry of ExactRegions.
func eachExactGroup(find func(x *Exact, report func(Problem))) Finder {
	return func(c *Cluster, report func(Problem)) {
		for _, x := range ExactRegions(c.Nodes) {
			find(&x, func(p Problem) {
				p.Host, p.Service, p.Region = x.host, x.Service, x.Region
				report(p)
			})
		}
	}
}

// Refuses reports whether an exact region's Raft group refuses commands for a reason that is not
// expected to pass without intervention. x may be nil.
func Refuses(x *cache.ExactStatus) bool { return x != nil && x.Problem != "" && !x.Joining }

// RecoveryHint returns " (lateral recover REGION)", to append to the problem of an exact region, if
// the status advises a recovery. Otherwise it returns "".
func RecoveryHint(r *cache.RegionStatus) string {
	x := r.Exact
	if x == nil {
		return ""
	}
	if x.Advice == cache.AdviceRecover {
		return " (lateral recover " + r.Region + ")"
	}
	return ""
}

func refusalText(region, service, why string) string {
	return "exact region " + region + " refuses commands in " + service + ": " + why
}

// An Exact is the status of an exact region's Raft group, as seen by one service on this host.
type Exact struct {
	Region  string `json:"region"`
	Service string `json:"service"`
	cache.ExactStatus

	host string
}

// ExactRegions lists the exact regions of the given services. Services that agree on a region's
// group and state share one entry.
func ExactRegions(nodes []cache.Status) (all []Exact) {
	for _, n := range nodes {
		for _, r := range n.Regions {
			if r.Exact != nil && !slices.ContainsFunc(all, func(x Exact) bool {
				return x.Region == r.Region && x.Group == r.Exact.Group && x.Problem == r.Exact.Problem && x.Pending == r.Exact.Pending
			}) {
				all = append(all, Exact{r.Region, n.Service, *r.Exact, n.Host})
			}
		}
	}
	return all
}

// Summary returns a sentence that says either why the region refuses commands, or how many failures
// it can survive.
func (x *Exact) Summary() string {
	if x.Problem != "" {
		return refusalText(x.Region, x.Service, x.Problem)
	}
	return fmt.Sprintf("exact region %s survives the loss of %s or %s", x.Region, textfmt.Count(x.SurvivesVoters, "voter"), textfmt.Count(x.SurvivesHosts, "host"))
}

// Roles formats the group's members with their roles and lag.
func (x *Exact) Roles() string {
	var all []string
	for _, m := range x.Members {
		state := fmt.Sprint("lag ", m.Lag)
		if !m.Reachable {
			state = "unreachable"
		}
		if m.Witness {
			state = "witness, " + state
		}
		all = append(all, fmt.Sprintf("%s %s (%s)", m.Role, m.Name, state))
	}
	return strings.Join(all, ", ")
}
