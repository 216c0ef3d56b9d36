// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"fmt"
	"time"
)

// The kinds of JavaLoss.
const (
	// LossUntold: Java nodes did not receive a change, or an answer; they lack what is held
	// here.
	LossUntold = "untold"
	// LossRefused: a change by a Java node was not accepted; it is held there, and not here.
	LossRefused = "refused"
	// LossClass: a bridge has forwarded a value with a class that is not part of Java. Nodes
	// without a class of that name cannot read it, and do not report that. Such values are
	// counted and not held back, because both sides may well have the class.
	LossClass = "class"
)

// A JavaLoss counts what could not be exchanged between Java nodes and others, or what not all
// of them can read, of one kind. There are at most MaxJavaLosses; further ones are counted in
// one without From, To, Region and Class.
type JavaLoss struct {
	Kind   string    `json:"kind"`           // untold, refused, class
	From   string    `json:"from,omitempty"` // the generation of the writer, "jcs-1.3"; "" is the Lateral nodes
	To     string    `json:"to,omitempty"`   // the generation that does not get it; "" is the Lateral nodes
	Region string    `json:"region,omitempty"`
	Class  string    `json:"class,omitempty"` // the Java class, if that is the reason; its first 200 bytes
	Why    string    `json:"why"`
	Count  int64     `json:"count"`
	Key    string    `json:"key,omitempty"` // of the last one, in readable form
	Last   time.Time `json:"last"`
}

// MaxJavaLosses is how many different ones an endpoint counts.
const MaxJavaLosses = 256

// Compare orders losses: by kind, the most frequent first.
func (l JavaLoss) Compare(m JavaLoss) int {
	return cmp.Or(cmp.Compare(m.Kind, l.Kind), cmp.Compare(m.Count, l.Count), cmp.Compare(l.From+l.To, m.From+m.To), cmp.Compare(l.Region, m.Region), cmp.Compare(l.Class+l.Why, m.Class+m.Why))
}

// Way returns From and To in words.
func (l JavaLoss) Way() string {
	if l.From == "" && l.To == "" {
		return "any"
	}
	return fmt.Sprintf("%s → %s", cmp.Or(l.From, "lateral"), cmp.Or(l.To, "lateral"))
}

// Relayed counts what a bridge has forwarded from one generation to another.
type Relayed struct {
	From    string `json:"from"`
	To      string `json:"to"`
	Changes int64  `json:"changes"`
}
