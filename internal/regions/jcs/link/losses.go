// SPDX-License-Identifier: Apache-2.0

package link

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

// A lossLedger counts the changes that could not be exchanged with Java nodes, by kind, direction,
// region and cause. It also counts the changes relayed by a bridge. It holds at most
// cache.MaxJavaLosses entries, because unauthenticated clients can invent classes and regions.
type lossLedger struct {
	mu     sync.Mutex // guards what follows
	losses map[lossCause]*cache.JavaLoss
	// relayed counts relayed changes by source and destination JCS version (Generation.Family). It
	// needs no limit, because there are only four such versions.
	relayed map[[2]string]int64
}

// A lossCause is the key under which losses are counted.
type lossCause struct{ kind, from, to, region, class, why string }

// maxLossText bounds the region names, class names and keys stored in the ledger, in bytes, because
// peers choose them.
const maxLossText = 200

// note counts n losses of one cause. key is an example to display.
func (b *lossLedger) note(c lossCause, n int64, key string, now time.Time) {
	c.region, c.class = clip(c.region), clip(c.class)
	b.mu.Lock()
	defer b.mu.Unlock()
	loss := b.losses[c]
	if loss == nil {
		// When the ledger is full, count the loss in a catch-all entry. Three entries are reserved
		// for this, one per kind of loss (LossUntold, LossRefused and LossClass).
		if len(b.losses) >= cache.MaxJavaLosses-3 {
			c = lossCause{kind: c.kind, why: "other causes, too many to list"}
			loss = b.losses[c]
		}
		if loss == nil {
			loss = &cache.JavaLoss{Kind: c.kind, From: c.from, To: c.to, Region: c.region, Class: c.class, Why: c.why}
			if b.losses == nil {
				b.losses = map[lossCause]*cache.JavaLoss{}
			}
			b.losses[c] = loss
		}
	}
	loss.Count += n
	loss.Key, loss.Last = clip(key), now
}

func clip(s string) string { return s[:min(len(s), maxLossText)] }

// countRelayed counts a relayed change.
func (b *lossLedger) countRelayed(from, to string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.relayed == nil {
		b.relayed = map[[2]string]int64{}
	}
	b.relayed[[2]string{from, to}]++
}

// Losses returns the counts of changes that could not be exchanged, most frequent first within each
// kind, and the counts of relayed changes.
func (l *Links) Losses() (losses []cache.JavaLoss, relayed []cache.Relayed) {
	b := &l.ledger
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, x := range b.losses {
		losses = append(losses, *x)
	}
	for way, n := range b.relayed {
		relayed = append(relayed, cache.Relayed{From: way[0], To: way[1], Changes: n})
	}
	slices.SortFunc(losses, cache.JavaLoss.Compare)
	slices.SortFunc(relayed, func(a, b cache.Relayed) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	return losses, relayed
}

// classifyLoss maps an error to one of a fixed set of descriptions. The error's own text is
// unsuitable for counting, because it contains keys and values. class is set if a denied class
// caused the error.
func classifyLoss(err error) (text, class string) {
	var denied *javaser.DeniedError
	switch {
	case errors.As(err, &denied):
		return "JCS refuses the class", denied.Class
	case errors.Is(err, errNoTags):
		return "a tag was removed, but JCS has no tags: Java nodes keep the tagged elements", ""
	case errors.Is(err, jcs.ErrForm):
		return "a Redis hash, which has no equivalent in Java", ""
	case errors.Is(err, jcs.ErrKey):
		return "a key that is not UTF-8", ""
	case errors.Is(err, cache.ErrTooLarge), errors.Is(err, javaser.ErrLimit):
		return "too large or too deeply nested for a message", ""
	case errors.Is(err, javaser.ErrForgotten):
		return "it refers to an object that is no longer kept from a JCS 2 stream, which is never reset", ""
	case errors.Is(err, jcs.ErrProtocol), errors.Is(err, javaser.ErrFormat):
		return "not a message that JCS sends", ""
	}
	return unknownCause, ""
}

const unknownCause = "it could not be stored, read or written: the log says why"

// countUnsent counts a change that cannot be sent to nodes of JCS version g. The from argument is
// the JCS version that made the change (Generation.Family), or "" for Lateral.
func (l *Links) countUnsent(from string, g *jcs.Generation, region, key string, err error) {
	l.counters.untold.Add(1)
	text, class := classifyLoss(err)
	l.ledger.note(lossCause{cache.LossUntold, from, g.Family, region, class, text}, 1, cache.KeyText(key), l.c.Now())
}

// countRefused counts a message from a Java node that was rejected. Errors that are not about a
// message, such as a broken connection, are not counted.
func (l *Links) countRefused(from, region, key string, err error) {
	text, class := classifyLoss(err)
	if text == unknownCause && region == "" {
		return
	}
	l.ledger.note(lossCause{cache.LossRefused, from, "", region, class, text}, 1, key, l.c.Now())
}

// relayedTo counts a change that was relayed to nodes of JCS version g. It also records any non-JDK
// classes in the change, which the receiver may be unable to load.
func (l *Links) relayedTo(from string, g *jcs.Generation, region, key string, v cache.Value) {
	l.ledger.countRelayed(from, g.Family)
	for _, class := range jcs.ForeignClasses(key, v) {
		l.ledger.note(lossCause{cache.LossClass, from, g.Family, region, class, "only nodes with this class can read it"}, 1, cache.KeyText(key), l.c.Now())
	}
}
