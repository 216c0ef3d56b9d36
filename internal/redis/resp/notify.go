// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"strconv"
	"strings"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// notify reports changes of a region, by this node or a peer, to subscribers of this node.
// Every node notifies its own subscribers, and the primary those of the light hosts.
func (s *Server) notify(r *keyspace.Region, changes []cache.Event) {
	classes := *s.classes.Load()
	if !strings.ContainsAny(classes, "KE") {
		return
	}
	lights := r.Ordered && s.config.Replicator.Acts() && s.config.Bus.HasLights()
	for i := range changes {
		change := &changes[i]
		if change.Kind == cache.Missed && r.Ordered {
			s.disconnectIf(textfmt.Region(r.Name()), isNotification)
		}
		if change.Kind == cache.Missed && lights {
			s.config.Bus.NotifyLoss()
		}
		key := keyspace.Key{Region: r, Name: change.Element.Key}
		if change.Kind == cache.Written && !change.Found {
			s.notifyOf(key, keyspace.Event{Class: 'n', Name: "new"}, classes, lights)
		}
		for _, event := range s.space.Events(change) {
			if event.Name != "" {
				s.notifyOf(key, event, classes, lights)
			}
		}
	}
}

// notifyOf reports one event in every database that the key belongs to.
func (s *Server) notifyOf(k keyspace.Key, event keyspace.Event, classes string, lights bool) {
	if strings.IndexByte(classes, event.Class) < 0 {
		return
	}
	key, ok := keyspace.ClientKey(k.Name)
	if !ok {
		return
	}
	for _, d := range s.space.Databases() {
		if s.space.RegionOf(d, key) != k.Region {
			continue
		}
		if strings.Contains(classes, "K") {
			s.deliverNotification("__keyspace@", d.Index, key, event.Name, lights)
		}
		if strings.Contains(classes, "E") {
			s.deliverNotification("__keyevent@", d.Index, event.Name, key, lights)
		}
	}
}

// deliverNotification builds the name of its channel on the stack, since every write may cause several.
func (s *Server) deliverNotification(prefix string, db int, subject, text string, lights bool) {
	name := strconv.AppendInt(append(make([]byte, 0, 256), prefix...), int64(db), 10)
	channel := borrow.String(append(append(name, "__:"...), subject...))
	s.subscribers.deliver(byChannel, channel, text)
	if lights {
		s.config.Bus.Notify(bus.Topic{Kind: bus.Channel, Name: strings.Clone(channel)}, strings.Clone(text), command.MatchGlob)
	}
}

// reconcileNotifier disconnects the subscribers of notifications on a light host that has lost its primary, since
// they may have missed some.
func (s *Server) reconcileNotifier() {
	if !s.isLight() {
		return
	}
	changes := s.config.Replicator.Light.PrimaryChanges()
	known := s.primaryChanges.Swap(changes)
	if known != changes {
		s.disconnectIf("the primary", isNotification)
	}
}

// openNotified opens the database that a notification channel or pattern names, so that a subscriber
// that never selects it receives the first event.
func (s *Server) openNotified(channel string) {
	kind, rest, _ := strings.Cut(channel, "@")
	if !strings.HasPrefix(kind, "__key") {
		return
	}
	s.reconcileNotifier() // an earlier loss does not concern this subscriber
	number, _, _ := strings.Cut(rest, "__")
	if n, ok := wire.ParseInt([]byte(number)); ok {
		s.space.Database(n)
	}
}

// reconcileEvents has the regions watched for what notifications and tracking depend on at present, and for no more.
func (s *Server) reconcileEvents() error {
	s.reconciling.Lock()
	defer s.reconciling.Unlock()
	classes := *s.classes.Load()
	var i keyspace.Interest
	i.Losses = strings.ContainsAny(classes, "KE")
	i.Names = i.Losses && strings.Trim(classes, "KExe") != ""
	i.Writes, i.Callers = s.tracking.interest()
	i.Writes = i.Writes || i.Names
	return s.space.WatchEvents(i)
}
