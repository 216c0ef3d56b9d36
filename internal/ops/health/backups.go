// SPDX-License-Identifier: Apache-2.0

package health

import (
	"time"

	"lateral/cache"
)

var backupConditions = []*Condition{
	{
		Code: "backup-failed", Level: Warning, Topic: TopicLoss, Headline: "Backup failed", Unsettled: true, Delay: 5 * time.Minute,
		Sentence: "the regular backup of {node} has failed: {value}",
		Why:      "its backups lack the latest writes",
		Remedy:   "make room on its disk, or repair it. The host tries again by itself; to try at once, there:\n    lateral backup",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Backup != nil && n.Backup.Error != "" {
				report(Problem{Value: n.Backup.Error})
			}
		}),
	},
	{
		Code: "backup-overdue", Level: Warning, Topic: TopicLoss, Headline: "Backup overdue", Unsettled: true, Delay: 5 * time.Minute,
		Sentence: "the regular backup of {node} is overdue",
		Why:      "it waits for the disk, for a client that reads another backup, or for the host to have its data",
		Remedy:   "on that host:\n    lateral doctor",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Backup != nil && n.Backup.Overdue {
				report(Problem{})
			}
		}),
	},
}
