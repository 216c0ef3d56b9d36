// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"

	"lateral/cache"
	"lateral/internal/db/backing/shadow"
)

// A Pin is that of package shadow.
type Pin = shadow.Pin

// Pin precedes a read of the key, whose result is given to Fill. It returns nil unless this host is the primary, since
// the tier may be behind the log.
func (d *Database) Pin(key string) *Pin {
	if !d.c.Order.Acts() {
		return nil
	}
	return d.pins.Pin(key)
}

// Pinned returns what a pin knows of a key. The element may have expired.
func (d *Database) Pinned(key string) (e cache.Element, found, known bool) { return d.pins.Pinned(key) }

// Fetch is that of the tier, and does not wait for a key that is pinned.
func (d *Database) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	if e, found, known := d.Pinned(key); known {
		return e, found, nil
	}
	if err := d.takeOverKey(ctx, key); err != nil {
		return cache.Element{}, false, err
	}
	e, found, err := d.Tier.Fetch(ctx, region, key)
	if found { // the files record what memory keeps of it
		d.wantConfirmation()
	}
	return e, found, err
}
