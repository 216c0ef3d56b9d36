// SPDX-License-Identifier: Apache-2.0

package source

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/redistest"
)

// A real server refuses writes from Set until Remove, even if its operator has turned min-replicas-max-lag off.
func TestLockRefusesWrites(t *testing.T) {
	server := redistest.Start(t, "--min-replicas-max-lag", "0")
	ctx, conn := t.Context(), &Conn{Server: Server{Address: server.Addr()}, Timeout: time.Minute}
	defer conn.Close()
	unlocked, _, err := ReadLock(ctx, conn)
	if err != nil {
		t.Fatal(err)
	}
	token := NewToken()
	if _, err := unlocked.Set(ctx, conn, token); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Do(ctx, "SET", "k", "v"); err == nil || !strings.Contains(err.Error(), "NOREPLICAS") {
		t.Errorf("SET on the locked server: got %v, want NOREPLICAS", err)
	}
	if _, got, err := ReadLock(ctx, conn); got != token {
		t.Errorf("token of the locked server = %d (%v), want %d", got, err, token)
	}
	if err := unlocked.Remove(ctx, conn); err != nil {
		t.Fatal(err)
	}
	if got, left, err := ReadLock(ctx, conn); got != unlocked || left != 0 {
		t.Errorf("ReadLock after Remove = %+v, %d, %v; want %+v and no token", got, left, err, unlocked)
	}
}
