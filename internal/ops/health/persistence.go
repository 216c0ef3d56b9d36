// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// Codes of the warnings in cache.PersistenceStatus.
const (
	Unrestored   = "unrestored"
	Volatile     = "volatile"
	DataMissing  = "data-missing"
	FilesDeleted = "files-deleted"
	DiskTooSmall = "disk-too-small"
)

var persistenceConditions = []*Condition{
	{
		Code: cache.FaultDisk, Level: Failure, Topic: TopicLoss, Headline: "Not on disk", Fault: true, Check: "persistence",
		Sentence: "{node}: {value}",
		Why:      "the host's files are missing recent writes, or are about to fill their disk",
		Remedy:   "free disk space in the host's state directory, or repair the disk; Lateral catches up by itself, so do not stop it",
		Find: eachDisk(func(n *cache.Status, report func(Problem)) {
			if p := n.Persistence; p != nil && len(p.Problems) > 0 {
				report(Problem{Value: strings.Join(p.Problems, "; ")})
			}
		}),
		Delay: time.Minute, AlertName: "LateralNotPersisting",
	},
	{
		Code: "writes-unstorable", Level: Failure, Topic: TopicLoss, Headline: "Writes refused", Fault: true, Delay: time.Minute,
		Sentence: "writes are refused, because the disk of {node} cannot store them and no other host can take over",
		Why:      "clients get MISCONF, and can only read",
		Remedy:   "free disk space in the state directory of one host, or repair its disk; writes then resume by themselves",
		Find: eachDisk(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.Unstorable {
				report(Problem{})
			}
		}),
	},
	{
		Code: "slow-disk", Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Slow disk", Delay: 15 * time.Minute,
		Sentence: "writes wait {value} for the disk of {node}",
		Why:      "with appendfsync always, a write is acknowledged only when the disks have it",
		Remedy: "use a faster disk. Or accept that a power failure can lose the last second of writes, in one database (appendfsync-dbN) or in all:\n" +
			"    lateral config set appendfsync everysec",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.SlowSync > 0 {
				report(Problem{Value: n.Order.SlowSync.Round(time.Millisecond).String()})
			}
		}),
	},
	{
		Code: "settings-unsaved", Level: Failure, Topic: TopicLoss, Headline: "Settings not saved", Fault: true, Delay: time.Minute,
		Sentence: "{node} cannot save the cluster's settings: {value}",
		Why:      "the host's disk lacks the latest settings, users or function libraries, and a restart without the other hosts would undo them",
		Remedy:   "free disk space in the host's state directory, or repair the disk; Lateral saves them by itself",
		Find: eachDisk(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.UnsavedSettings != "" {
				report(Problem{Value: n.Order.UnsavedSettings})
			}
		}),
	},
	{
		Code: DiskTooSmall, Level: Warning, Topic: TopicLoss, Headline: "Disk too small", Check: "persistence", Delay: 5 * time.Minute,
		Sentence: "{node}: {value}",
		Why:      "only a new snapshot lets Lateral delete its log; if none fits, the log fills the disk and writes are refused",
		Remedy:   "free or add disk space for {arg}, or delete keys",
		Find:     warningsWithCode(DiskTooSmall),
	},
	{
		Code: Unrestored, Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Files not loaded", Check: "persistence",
		Sentence: "{node}: {value}",
		Why:      "Lateral has started without some of its data files",
		Remedy:   "check the disk and the configuration, and delete the files that were moved to a backup directory; the next restart clears this warning",
		Find:     warningsWithCode(Unrestored),
	},
	{
		Code: FilesDeleted, Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Files deleted", Check: "persistence", Delay: time.Minute,
		Sentence: "{node}: {value}",
		Why:      "Lateral writes the keys and settings again from memory, but a crash just before that would lose them, and deleted backups are gone",
		Remedy:   "find out what has deleted the files, such as a cleanup job, and keep it out of {arg}; the next restart clears this warning",
		Find:     warningsWithCode(FilesDeleted),
	},
	{
		Code: Volatile, Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Files in memory", Check: "persistence",
		Sentence: "{node}: {value}",
		Why:      "the data survives a restart of Lateral, but not a reboot of the machine",
		Remedy:   "stop Lateral, move {arg} into a directory on a disk, and start Lateral with that directory as --dir",
		Find:     warningsWithCode(Volatile),
	},
	{
		Code: DataMissing, Level: Warning, Topic: TopicLoss, Headline: "Host stayed down", Check: "persistence",
		Sentence: "{node}: {value}",
		Why:      "that host did not start in time after all hosts had stopped, and its files may have newer data",
		Remedy:   "start that host, and its data is merged. If it is gone for good, on each host:\n    lateral forget {hostarg}",
		Find:     warningsWithCode(DataMissing),
		Delay:    5 * time.Minute,
	},
}

// eachDisk returns a Finder for a problem that a node's disk causes. If the disk is unmounted, the problem gets the
// remedy for that.
func eachDisk(find func(n *cache.Status, report func(Problem))) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		find(n, func(p Problem) {
			if n.Persistence != nil && n.Persistence.Unmounted {
				p.Remedy = "mount the disk of " + n.Persistence.Dir + " again; do not restart Lateral before that, because it would start without its data"
			}
			report(p)
		})
	})
}

func warningsWithCode(code string) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		if n.Persistence == nil {
			return
		}
		for _, warning := range n.Persistence.Warnings {
			if cause := warningCause(n.Persistence, warning); cause.Code == code {
				report(Problem{Subject: cause.Subject, Value: warning})
			}
		}
	})
}

// warningCause returns the cause of a persistence warning. An unknown code from a newer service is
// treated as Unrestored, so that the warning is still reported.
func warningCause(p *cache.PersistenceStatus, warning string) cache.Cause {
	cause := p.Causes[warning]
	if cause.Code != Volatile && cause.Code != DataMissing && cause.Code != FilesDeleted && cause.Code != DiskTooSmall {
		cause.Code = Unrestored
	}
	return cause
}
