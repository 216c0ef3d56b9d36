// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"fmt"
	"time"
)

// The kinds of JavaLoss.
const (
	// LossUntold means that Java nodes did not receive a change or an answer, so they are missing
	// data that this node holds.
	LossUntold = "untold"
	// LossRefused means that this node rejected a change from a Java node, so only the Java side
	// has it.
	LossRefused = "refused"
	// LossClass means that a bridge has forwarded a value whose class is not part of the JDK. Nodes
	// without that class cannot read the value, and do not report the failure. The bridge counts
	// such values but still forwards them, because both sides may well have the class.
	LossClass = "class"
)

// A JavaLoss counts the changes that, for one reason, could not be exchanged with Java nodes or may
// be unreadable for some of them. An endpoint keeps at most MaxJavaLosses entries. Further losses
// are counted in an entry without From, To, Region and Class.
type JavaLoss struct {
	Kind   string    `json:"kind"`           // untold, refused, class
	From   string    `json:"from,omitempty"` // the writer's JCS generation, such as "jcs-1.3"; "" for Lateral nodes
	To     string    `json:"to,omitempty"`   // the JCS generation that misses the change; "" for Lateral nodes
	Region string    `json:"region,omitempty"`
	Class  string    `json:"class,omitempty"` // the Java class, if that is the reason; its first 200 bytes
	Why    string    `json:"why"`
	Count  int64     `json:"count"`
	Key    string    `json:"key,omitempty"` // the key of the latest loss, in readable form
	Last   time.Time `json:"last"`
}

// MaxJavaLosses is the number of distinct JavaLoss entries that an endpoint keeps.
const MaxJavaLosses = 256

// Compare orders losses: by kind, the most frequent first.
func (l JavaLoss) Compare(m JavaLoss) int {
	return cmp.Or(cmp.Compare(m.Kind, l.Kind), cmp.Compare(m.Count, l.Count), cmp.Compare(l.From+l.To, m.From+m.To), cmp.Compare(l.Region, m.Region), cmp.Compare(l.Class+l.Why, m.Class+m.Why))
}

// Way returns the direction of the loss for display, such as "jcs-1.3 → lateral".
func (l JavaLoss) Way() string {
	if l.From == "" && l.To == "" {
		return "any"
	}
	return fmt.Sprintf("%s → %s", cmp.Or(l.From, "lateral"), cmp.Or(l.To, "lateral"))
}

// Relayed counts the changes that a bridge has forwarded from one JCS generation to another.
type Relayed struct {
	From    string `json:"from"`
	To      string `json:"to"`
	Changes int64  `json:"changes"`
}
