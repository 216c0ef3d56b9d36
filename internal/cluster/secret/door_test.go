// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/cluster/netconn"
)

func wordFile(t *testing.T, word string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "word")
	if err := os.WriteFile(path, []byte(word+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A Door grants each password its rights, and blocks a client after too many different wrong
// passwords.
func TestDoor(t *testing.T) {
	now := day
	d, err := OpenDoor(wordFile(t, "all"), wordFile(t, "reads"), func() time.Time { return now })
	if err != nil {
		t.Fatal(err)
	}
	enter := func(addr, word string, want Rights, why error) {
		t.Helper()
		if got, err := d.Enter(addr, word); got != want || !errors.Is(err, why) {
			t.Errorf("%s from %s: %v, %v; want %v, %v", word, addr, got, err, want, why)
		}
	}
	enter("10.0.0.1:1", "all", All, nil)
	enter("10.0.0.1:1", "reads", Reads, nil)
	for range 2 * netconn.MaxGuesses {
		enter("10.0.0.2:1", "the old one", Nothing, ErrWord)
	}
	for i := range netconn.MaxGuesses {
		enter(fmt.Sprint("10.0.0.1:", i+1), []string{"", "al", "all ", fmt.Sprint(i)}[min(i, 3)], Nothing, ErrWord)
		enter(fmt.Sprintf("[2001:db8::%x]:1", i), fmt.Sprint(i), Nothing, ErrWord)
	}
	enter("10.0.0.1:77", "all", Nothing, ErrGuesses)
	enter("[2001:db8::ffff]:1", "all", Nothing, ErrGuesses) // the same host, by another of its addresses
	enter("[2001:db8:0:1::]:1", "all", All, nil)
	enter("10.0.0.2:1", "all", All, nil)
	now = now.Add(netconn.GuessWindow)
	enter("10.0.0.1:77", "all", All, nil)
	for i := range 2 * netconn.MaxGuessers {
		d.Enter(fmt.Sprintf("10.1.%d.%d:1", i/256, i%256), "x")
	}
	enter("10.1.3.255:1", "all", All, nil) // the last address that is tracked individually
	enter("10.1.4.0:1", "all", Nothing, ErrGuesses)
	enter("10.1.0.7:1", "all", All, nil)            // also tracked individually
	enter("10.9.9.9:1", "all", Nothing, ErrGuesses) // the table is full, so all other addresses must wait
	now = now.Add(-time.Hour)                       // the clock is set back
	enter("10.9.9.9:1", "all", All, nil)
}

// If only the read-only password is set, an empty password grants nothing. The two passwords must
// differ.
func TestDoorWithOnePassword(t *testing.T) {
	d, err := OpenDoor("", wordFile(t, "reads"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := d.Enter("10.0.0.1:1", ""); got != Nothing || err == nil {
		t.Errorf("Enter with an empty password = %v, %v; want no rights and an error", got, err)
	}
	f := wordFile(t, "same")
	if _, err := OpenDoor(f, f, nil); err == nil {
		t.Error("OpenDoor accepted the same password for full and read-only access")
	}
}

// A running Door picks up a changed password file, but ignores a file that is empty or readable by
// others.
func TestReloadedDoor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := wordFile(t, "first")
		d, err := OpenDoor(f, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(context.Background())
		done := make(chan error)
		go func() { done <- d.Run(ctx, slog.New(slog.DiscardHandler)) }()
		for _, step := range []struct {
			text, opens string
			mode        os.FileMode
		}{{"other", "first", 0o644}, {"second", "second", 0o600}, {"", "second", 0o600}, {"third", "second", 0o644}, {"third", "third", 0o600}} {
			if old, _ := os.ReadFile(f); string(old) != step.text { // else only its mode changes
				os.WriteFile(f, []byte(step.text), 0o600)
			}
			os.Chmod(f, step.mode)
			time.Sleep(2 * pollInterval)
			synctest.Wait() // let a poll that is due now finish
			if got, _ := d.Enter("", step.opens); got != All {
				t.Errorf("after writing %q with mode %o, password %q is rejected", step.text, step.mode, step.opens)
			}
		}
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
