// SPDX-License-Identifier: Apache-2.0

package borrow

import "testing"

// afterLoan returns the content of a borrowed "abc" after the loan has ended. Checked builds
// overwrite borrowed memory.
func afterLoan() string {
	if Checked {
		return "\xdb\xdb\xdb"
	}
	return "abc"
}

func TestKeptStringIsOverwrittenAndItsOwnerIsNot(t *testing.T) {
	owned := "abc"
	kept := Lend(owned)
	if kept != "abc" {
		t.Fatalf("borrowed string = %q, want abc", kept)
	}
	Revoke(kept)
	if kept != afterLoan() || owned != "abc" {
		t.Errorf("after Revoke: borrowed %q, original %q; want %q and abc", kept, owned, afterLoan())
	}
}

func TestReleasedBufferIsOverwritten(t *testing.T) {
	buffer := []byte("abc")
	kept := String(buffer)
	Release(buffer)
	if kept != afterLoan() {
		t.Errorf("borrowed string after Release = %q, want %q", kept, afterLoan())
	}
}
