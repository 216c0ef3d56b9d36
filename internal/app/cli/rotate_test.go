// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/inspect"
)

// An interrupt ends only the wait. The command says so, exits with 1, and still prints the new invitation.
func TestInterruptedRotationContinues(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	var out, messages strings.Builder
	s := &console.Streams{Out: &console.Screen{Writer: &out}, Err: &console.Screen{Writer: &messages}}
	err := finishRotation(ctx, s, &inspect.Locator{}, nil, &cache.RotationPlan{}, web.Secret{Invitation: "new"}, nil, time.Minute)
	if !errors.Is(err, console.No) || !strings.Contains(messages.String(), "The rotation continues") || out.String() != "new\n" {
		t.Errorf("after an interrupt: error %v, messages %q, output %q; want exit status 1, a note and the invitation", err, &messages, &out)
	}
}
