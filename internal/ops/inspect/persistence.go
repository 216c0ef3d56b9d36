// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
)

// PersistenceText describes in one line how much a node keeps on disk, and how far its files lag
// behind its memory.
func PersistenceText(p *cache.PersistenceStatus, now time.Time) string {
	text := fmt.Sprintf("%s in %s, %s behind", console.Bytes(p.Bytes), p.Dir, p.Behind.Round(10*time.Millisecond))
	if !p.LastSnapshot.IsZero() {
		text += fmt.Sprintf(", last snapshot %s ago", now.Sub(p.LastSnapshot).Round(time.Second))
	}
	return text
}
