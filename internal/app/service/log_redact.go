// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"log/slog"
	"regexp"

	"lateral/internal/app/redisconf"
)

// A redactor implements hide-user-data-from-log by replacing quoted text in log attributes. That is
// sufficient because keys and values reach the log only in quotes, within errors and notes.
type redactor struct{ slog.Handler }

var quotation = regexp.MustCompile(`"(\\.|[^"\\])*"|\B'.*'\B`)

func (r redactor) Handle(ctx context.Context, record slog.Record) error {
	clean := slog.NewRecord(record.Time, record.Level, record.Message, record.PC)
	record.Attrs(func(a slog.Attr) bool {
		if text := a.Value.String(); quotation.MatchString(text) {
			a.Value = slog.StringValue(quotation.ReplaceAllString(text, redisconf.Redacted))
		}
		clean.AddAttrs(a)
		return true
	})
	return r.Handler.Handle(ctx, clean)
}

func (r redactor) WithAttrs(a []slog.Attr) slog.Handler { return redactor{r.Handler.WithAttrs(a)} }
func (r redactor) WithGroup(name string) slog.Handler   { return redactor{r.Handler.WithGroup(name)} }
