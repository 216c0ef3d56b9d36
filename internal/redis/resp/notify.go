// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"strconv"
	"strings"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Classes of notifications (Redis: notify-keyspace-events). Those of unsupported types are
// accepted, as there are no such events. Misses (m) are not reported, so they are refused.
const (
	knownClasses = "KE" + classesOfA + "n"
	classesOfA   = "g$lshzxetd"

	errClass  = wire.Error("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
	errMisses = wire.Error("lateral tells of no misses (m). Use 'Ag$lshzxeKEtdn'.")
)

// parseClasses reads a set of classes, and returns them in the order of knownClasses.
func parseClasses(s string) (string, error) {
	if strings.Trim(s, knownClasses+"Am") != "" {
		return "", errClass
	}
	if strings.Contains(s, "m") {
		return "", errMisses
	}
	s = strings.ReplaceAll(s, "A", classesOfA)
	return onlyClasses(knownClasses, s), nil
}

// onlyClasses returns those of some classes that are chosen.
func onlyClasses(classes, chosen string) string {
	return strings.Map(func(class rune) rune {
		if strings.ContainsRune(chosen, class) {
			return class
		}
		return -1
	}, classes)
}

// formatClasses writes classes as Redis does.
func formatClasses(classes string) string {
	types := onlyClasses(classesOfA, classes)
	if types == classesOfA {
		types = "A"
	}
	return types + onlyClasses("KEn", classes)
}

// SameNotifications reports whether two texts choose the same classes.
func SameNotifications(a, b string) bool {
	first, errA := parseClasses(a)
	second, errB := parseClasses(b)
	return errA == nil && errB == nil && first == second
}

// notify reports changes of a region, by this node or a peer, to subscribers of this node.
// Every node notifies its own subscribers, so nothing is sent between nodes.
func (s *Server) notify(r *keyspace.Region, changes []cache.Event) {
	classes := s.options.notifyClasses()
	if !strings.ContainsAny(classes, "KE") {
		return
	}
	for i := range changes {
		change := &changes[i]
		if change.Kind == cache.Missed && r.Ordered {
			s.disconnectIf(textfmt.Region(r.Name()), isNotification)
		}
		key := keyspace.Key{Region: r, Name: change.Element.Key}
		if change.Kind == cache.Written && !change.Found {
			s.notifyOf(key, keyspace.Event{Class: 'n', Name: "new"}, classes)
		}
		for _, event := range s.space.Events(change) {
			if event.Name != "" {
				s.notifyOf(key, event, classes)
			}
		}
	}
}

// notifyOf reports one event in every database that the key belongs to.
func (s *Server) notifyOf(k keyspace.Key, event keyspace.Event, classes string) {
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
		db := strconv.Itoa(d.Index)
		if strings.Contains(classes, "K") {
			s.subscribers.deliver(byChannel, "__keyspace@"+db+"__:"+key, event.Name)
		}
		if strings.Contains(classes, "E") {
			s.subscribers.deliver(byChannel, "__keyevent@"+db+"__:"+event.Name, key)
		}
	}
}

// openNotified opens the database that a notification channel or pattern names, so that a subscriber
// that never selects it receives the first event.
func (s *Server) openNotified(channel string) {
	kind, rest, _ := strings.Cut(channel, "@")
	if !strings.HasPrefix(kind, "__key") {
		return
	}
	number, _, _ := strings.Cut(rest, "__")
	if n, ok := wire.ParseInt([]byte(number)); ok {
		s.space.Database(n)
	}
}

// reviewEvents has the regions watched for what notifications and tracking depend on at present, and for no more.
func (s *Server) reviewEvents() error {
	s.reviewing.Lock()
	defer s.reviewing.Unlock()
	classes := s.options.notifyClasses()
	var i keyspace.Interest
	i.Losses = strings.ContainsAny(classes, "KE")
	i.Names = i.Losses && strings.Trim(classes, "KExe") != ""
	i.Writes, i.Callers = s.tracking.interest()
	i.Writes = i.Writes || i.Names
	return s.space.WatchEvents(i)
}
