// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"errors"
	"log/slog"

	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
)

// A divergenceJudge reads the nodes' log for a follower that could not repeat a change. That one is refilled, so
// no other judge would notice.
type divergenceJudge struct {
	slog.Handler
	c *cluster
}

func (j divergenceJudge) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || j.Handler.Enabled(ctx, level)
}

func (j divergenceJudge) WithAttrs(attrs []slog.Attr) slog.Handler {
	return divergenceJudge{j.Handler.WithAttrs(attrs), j.c}
}

func (j divergenceJudge) Handle(ctx context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		err, _ := attr.Value.Any().(error)
		if errors.Is(err, journal.ErrNoBase) || errors.Is(err, collection.ErrEncoding) {
			go j.c.breaks("copies: at %v: %v", j.c.now(), err) // the node holds locks
		}
	}
	return j.Handler.Handle(ctx, r)
}
