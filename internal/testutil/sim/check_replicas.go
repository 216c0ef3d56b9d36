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

// A divergenceChecker is a log handler that reports a violation when a replica logs that it could
// not apply a change. The replica then gets a full sync, so no other checker would notice the bug.
type divergenceChecker struct {
	slog.Handler
	c *cluster
}

func (j divergenceChecker) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || j.Handler.Enabled(ctx, level)
}

func (j divergenceChecker) WithAttrs(attrs []slog.Attr) slog.Handler {
	return divergenceChecker{j.Handler.WithAttrs(attrs), j.c}
}

func (j divergenceChecker) Handle(ctx context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		err, _ := attr.Value.Any().(error)
		if errors.Is(err, journal.ErrNoBase) || errors.Is(err, collection.ErrEncoding) {
			go j.c.reportViolation("copies: at %v: %v", j.c.now(), err) // in a goroutine, because the logging node holds locks
		}
	}
	return j.Handler.Handle(ctx, r)
}
