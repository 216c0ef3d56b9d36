// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"log/slog"
	"slices"

	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// VocabularyOf is health.VocabularyOf for a configuration.
func VocabularyOf(c *ccf.Config) textfmt.Vocabulary {
	declared := func(r ccf.Region) bool { return !health.IsPlainDatabase(r.Name, r.Mode) }
	if (len(c.Regions) == 0 && c.Default.Mode != coherence.Ordered.String()) || slices.ContainsFunc(c.Regions, declared) {
		return textfmt.JCS
	}
	return textfmt.Redis
}

// A translator writes a log in the vocabulary of Redis.
type translator struct{ slog.Handler }

func (t translator) Handle(ctx context.Context, record slog.Record) error {
	out := slog.NewRecord(record.Time, record.Level, textfmt.Redis.Text(record.Message), record.PC)
	record.Attrs(func(a slog.Attr) bool {
		out.AddAttrs(translateAttr(a))
		return true
	})
	return t.Handler.Handle(ctx, out)
}

// verbatimAttrs have texts that the user has chosen.
var verbatimAttrs = []string{"service", "cluster", "state_dir", "dir", "file", "path", "key", "user", "text"}

func translateAttr(a slog.Attr) slog.Attr {
	switch {
	case a.Key == "endpoint": // there is only one
		return slog.Attr{}
	case slices.Contains(verbatimAttrs, a.Key):
		return a
	}
	a.Key = textfmt.Redis.Text(a.Key)
	switch a.Value.Any().(type) {
	case string, error:
		a.Value = slog.StringValue(textfmt.Redis.Text(a.Value.String()))
	}
	return a
}

func (t translator) WithAttrs(attrs []slog.Attr) slog.Handler {
	translated := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		translated[i] = translateAttr(a)
	}
	return translator{t.Handler.WithAttrs(translated)}
}

func (t translator) WithGroup(name string) slog.Handler { return translator{t.Handler.WithGroup(name)} }
