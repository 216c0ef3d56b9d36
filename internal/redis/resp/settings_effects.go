// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/outputlimit"
	"lateral/internal/redis/setting"
	"lateral/internal/transfer/archive/retention"
)

// maxDenials caps acllog-max-len, because each entry may take 3 KiB.
const maxDenials = 4096

// takeEffect passes a setting's new value to a component that cannot read Server.settings, or that
// must react to the change. The value has been validated, so parsing it again cannot fail.
func (s *Server) takeEffect(row *setting.Setting, v setting.Value) {
	switch row {
	case setting.MaxMemory:
		s.config.Limit.Set(v.Number)
		s.fitLimits()
		s.tracking.shrink()
	case setting.TrackedKeys:
		s.tracking.shrink()
	case setting.OutputLimits:
		limits, _ := outputlimit.Classes{}.With(v.Text)
		s.outputLimits.Store(limits)
	case setting.Notify:
		s.setClasses(v.Text)
	case setting.BusyThreshold:
		s.space.SetBusyThreshold(time.Duration(min(v.Number, keyspace.MaxTTL)) * time.Millisecond)
	case setting.DenialsLength:
		s.users.denials.Limit.Store(min(v.Number, maxDenials))
	case setting.SlowMicros:
		s.slowLog.Micros.Store(v.Number)
	case setting.SlowLength:
		s.slowLog.setLength(v.Number)
	case setting.SpikeMillis:
		s.latency.millis.Store(v.Number)
	case setting.BackupEvery:
		if backups, _ := retention.ParseBackups(v.Text); s.archive != nil {
			s.archive.SetBackups(backups)
		}
	}
	if s.config.Replicator != nil {
		s.configureReplicator(s.config.Replicator, row, v)
	}
}

func (s *Server) configureReplicator(o *replication.Replicator, row *setting.Setting, v setting.Value) {
	switch row {
	case setting.LastCopyDelay:
		o.Lead.SetLastReplicaDelay(time.Duration(v.Number) * time.Millisecond)
	case setting.MinReplicas, setting.MaxLag:
		o.SetMinReplicas(s.replicasToWrite())
	}
}

// replicasToWrite returns min-replicas-to-write, or 0 if min-replicas-max-lag is 0, as in Redis.
// The lag has no other effect, because an in-sync replica has every acknowledged write.
func (s *Server) replicasToWrite() int {
	if s.settings.Get(setting.MaxLag).Number == 0 {
		return 0
	}
	return int(s.settings.Get(setting.MinReplicas).Number)
}

func (s *Server) setClasses(text string) {
	classes, _ := setting.Classes(text)
	s.classes.Store(&classes)
	if err := s.reconcileEvents(); err != nil {
		s.log.Error("keyspace notifications cannot be sent", "error", err)
	}
}

func (s *Server) checkMaxClients(wanted int64) error {
	switch most := s.limits.Load().clients; {
	case wanted <= int64(most):
		return nil
	case most == s.config.ClientCeiling:
		return fmt.Errorf("the limit of open files allows at most %d clients", most)
	default:
		return fmt.Errorf("maxmemory allows at most %d clients", most)
	}
}
