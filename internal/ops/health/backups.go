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
		Code: "backup-old", Level: Warning, Only: InAlerts,
		Delay: 15 * time.Minute, Alert: Alert{"LateralBackupOld", "lateral_backup_age_seconds > 2 * (lateral_backup_interval_seconds > 0)",
			"{{ $labels.instance }} has no recent backup",
			"Its latest backup is older than twice the interval of backup-every. lateral status on that host says why."},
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
