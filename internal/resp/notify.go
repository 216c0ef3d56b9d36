// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"strconv"
	"strings"

	"lateral/cache"
)

// Classes of notifications (Redis: notify-keyspace-events). Those of unsupported types are
// accepted, as there are no such events. Misses (m) are not reported, so they are refused.
const (
	notifyClasses = "KEg$lshzxetdn"
	badNotify     = "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."
	noMisses      = "lateral tells of no misses (m). Use 'Ag$lshzxeKEtdn'."
)

// parseNotify reads a set of classes; A stands for most of them.
func parseNotify(s string) (classes string, ok bool) {
	for _, r := range s {
		switch {
		case r == 'A':
			classes += "g$lshzxetd"
		case strings.ContainsRune(notifyClasses, r):
			classes += string(r)
		default:
			return "", false
		}
	}
	var out strings.Builder
	for _, r := range notifyClasses {
		if strings.ContainsRune(classes, r) {
			out.WriteRune(r)
		}
	}
	return out.String(), true
}

// wrongNotify returns the error for classes that parseNotify refuses.
func wrongNotify(s string) string {
	if _, ok := parseNotify(strings.ReplaceAll(s, "m", "")); ok {
		return noMisses
	}
	return badNotify
}

// showNotify writes classes as Redis does.
func showNotify(classes string) string {
	rest := strings.Trim(classes, "KEn")
	out := rest
	if rest == "g$lshzxetd" {
		out = "A"
	}
	for _, r := range "KEn" {
		if strings.ContainsRune(classes, r) {
			out += string(r)
		}
	}
	return out
}

// SameNotifications reports whether two texts choose the same classes.
func SameNotifications(a, b string) bool {
	one, ok1 := parseNotify(a)
	other, ok2 := parseNotify(b)
	return ok1 && ok2 && one == other
}

// notify reports events of a region, by this node or a peer, to subscribers of this node.
// Every node notifies its own subscribers, so nothing is sent between nodes.
func (f *Front) notify(r *region, events []cache.Event) {
	classes := f.options.notify()
	if !strings.ContainsAny(classes, "KE") {
		return
	}
	for i := range events {
		if e := &events[i]; e.Kind == cache.Written && !e.Found {
			f.notifyOf(r, classes, e.Element.Key, "n", "new")
		}
		for _, e := range f.eventsOf(&events[i]) {
			if e.name != "" {
				f.notifyOf(r, classes, events[i].Element.Key, e.class, e.name)
			}
		}
	}
}

// notifyOf reports one event in every database that the key belongs to.
func (f *Front) notifyOf(r *region, classes, name, class, event string) {
	if !strings.Contains(classes, class) {
		return
	}
	key, ok := keyOf(name)
	if !ok {
		return
	}
	for _, d := range f.databases() {
		if !f.belongs(d, r, key) {
			continue
		}
		db := strconv.Itoa(d.index)
		if strings.Contains(classes, "K") {
			f.subs.publish("__keyspace@"+db+"__:"+key, event)
		}
		if strings.Contains(classes, "E") {
			f.subs.publish("__keyevent@"+db+"__:"+event, key)
		}
	}
}
