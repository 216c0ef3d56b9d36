// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"time"

	"lateral/internal/base/cache"
)

// minFalseSuspicions is the number of false suspicions of one host, within an hour, from which they are reported.
const minFalseSuspicions = 3

var suspicionConditions = []*Condition{
	{
		Code: "false-suspicions", Level: Warning, Advisory: true, OneCause: true, Topic: TopicSpeed, Headline: "Host pauses", Delay: time.Minute,
		Sentence: "host {subject} was taken for dead {value}",
		Why:      "each time, clients wait for a moment, and the cluster has one in-sync host less until that host has caught up",
		Remedy:   "check the CPU load and quota, swap and network of {subject}. If its pauses are normal, raise down-after above the longest",
		Find:     EachNode(findFalseSuspicions),
	},
}

func findFalseSuspicions(n *cache.Status, report func(Problem)) {
	if n.Order == nil {
		return
	}
	for _, s := range n.Order.FalseSuspicions {
		if s.Count < minFalseSuspicions {
			continue
		}
		// Leave a margin, because the next pause may be longer.
		enough := (s.Longest * 3 / 2).Truncate(time.Second) + time.Second
		report(Problem{
			Subject: s.Host,
			Value:   fmt.Sprintf("%d times within an hour, but was only silent for up to %v", s.Count, s.Longest.Round(100*time.Millisecond)),
			Remedy:  fmt.Sprintf("check the CPU load and quota, swap and network of that host. If such pauses are normal, allow them, and give clients a timeout of at least %v:\n    lateral config set down-after %v", enough+time.Second, enough),
		})
	}
}
