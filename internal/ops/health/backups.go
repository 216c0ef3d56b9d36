// SPDX-License-Identifier: Apache-2.0

package health

import (
	"time"

	"lateral/internal/base/cache"
)

var backupConditions = []*Condition{
	{
		Code: "backup-failed", Level: Warning, Topic: TopicLoss, Headline: "Backup failed", Unsettled: true, Delay: 5 * time.Minute,
		Sentence: "the regular backup of {node} has failed: {value}",
		Why:      "the backups of that host lack the latest writes",
		Remedy: "fix that error: the backup directory must exist, be writable for the service, and have free disk space. " +
			"The host retries by itself. To retry now, on that host:\n    lateral backup",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Backup != nil && n.Backup.Error != "" {
				report(Problem{Value: n.Backup.Error})
			}
		}),
	},
	{
		Code: "backup-old", Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Backup is old", Delay: 5 * time.Minute,
		Sentence: "{node} has no recent backup",
		Why:      "its latest backup is older than twice the interval of backup-every",
		Remedy:   "check that no other program deletes the backups. To make a backup now, on that host:\n    lateral backup",
		Find:     EachNode(findOldBackup),
	},
	{
		Code: "backup-overdue", Level: Warning, Topic: TopicLoss, Headline: "Backup overdue", Unsettled: true, Delay: 5 * time.Minute,
		Sentence: "the regular backup of {node} is overdue",
		Why:      "the backup is waiting for the disk, for a client that is reading another backup, or for the host to load its data",
		Remedy:   "on that host:\n    lateral doctor",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Backup != nil && n.Backup.Overdue {
				report(Problem{})
			}
		}),
	},
}

// backupSlack allows for the time that a backup takes.
const backupSlack = 10 * time.Minute

// findOldBackup reports a node that has missed two regular backups, unless a failed or overdue backup explains that.
func findOldBackup(n *cache.Status, report func(Problem)) {
	b := n.Backup
	if b == nil || b.Every == 0 || b.Error != "" || b.Overdue {
		return
	}
	if min(n.Now.Sub(b.Last), n.Now.Sub(n.Started)) > 2*b.Every+backupSlack {
		report(Problem{})
	}
}
