// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"lateral/ccf"
)

func TestStateDir(t *testing.T) {
	home := t.TempDir()
	for _, c := range []struct {
		mode, systemd string
		options       Options
		usual         error
		want          string
	}{
		{mode: ccf.ModeReplicate, options: Options{StateDir: "flag"}},
		{mode: ccf.ModeExact, systemd: "unit", options: Options{StateDir: "flag"}, want: "flag"},
		{mode: ccf.ModeExact, systemd: "unit:other", options: Options{OwnRuntimeDir: true}, want: "unit"},
		{mode: ccf.ModeExact, options: Options{OwnRuntimeDir: true}, want: "run"},
		{mode: ccf.ModeExact, want: filepath.Join(home, "web")},
		{mode: ccf.ModeExact, usual: errors.New("no home"), want: "run"},
	} {
		t.Setenv("STATE_DIRECTORY", c.systemd)
		c.options.Service, c.options.RuntimeDir = "web", "run"
		v := service{options: &c.options, config: &ccf.Config{Regions: []ccf.Region{{Mode: c.mode}}}, log: slog.New(slog.DiscardHandler)}
		if got := v.stateDir(func() (string, error) { return home, c.usual }); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
	if _, err := os.Stat(filepath.Join(home, "web")); err != nil {
		t.Error(err)
	}
}
