// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"testing"

	"lateral/internal/app/ccffiles"
	"lateral/internal/base/cache"
)

// Relative configuration paths are resolved against the working directory of the service's process. If that directory
// cannot be determined, the doctor reports it.
func TestRunningFiles(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("directories of processes are seen on Linux only")
	}
	t.Parallel()
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	list, unseen := runningFiles([]cache.Status{
		{Service: "whole", PID: 1 << 30, Files: []string{"/etc/a.ccf"}},
		{Service: "own", PID: os.Getpid(), Files: []string{"a.ccf", "/b.ccf"}},
		{Service: "gone", PID: 1 << 30, Files: []string{"a.ccf"}},
	})
	want := []ccffiles.Set{{Service: "whole", Files: []string{"/etc/a.ccf"}}, {Service: "own", Files: []string{filepath.Join(here, "a.ccf"), "/b.ccf"}}}
	if !reflect.DeepEqual(list, want) || len(unseen) != 1 {
		t.Errorf("%v %v, want %v", list, unseen, want)
	}
}
