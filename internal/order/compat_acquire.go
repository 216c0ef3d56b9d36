// SPDX-License-Identifier: Apache-2.0

package order

import "context"

// A primary of c582e3b cannot run every request of another member. That member then takes its role.

// compatMaxRequest is the largest payload that such a primary is sent.
const compatMaxRequest = 16 << 20

// AcquireWithoutViews is Enter that has the primary hand over its role. Under views it returns neither a term nor an
// error, and the request is to be forwarded.
func (o *Order) AcquireWithoutViews(ctx context.Context) (*Term, error) {
	if o.HasViews() {
		return nil, nil
	}
	o.want(1)
	defer o.want(-1)
	var term *Term
	ctx, cancel := context.WithTimeoutCause(ctx, maxVacancy, errNoPrimary)
	defer cancel()
	err := o.awaitView(ctx, 2*maxVacancy, func() bool {
		term = o.Enter()
		return term != nil || o.HasViews()
	})
	return term, err
}

func (o *Order) want(more int) { o.update(func() { o.wanting += more }) }
