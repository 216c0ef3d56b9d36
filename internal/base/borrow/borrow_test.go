// SPDX-License-Identifier: Apache-2.0

package borrow

import "testing"

// afterLoan is what a kept "abc" reads as in this build.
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
		t.Fatalf("during the loan: %q", kept)
	}
	Revoke(kept)
	if kept != afterLoan() || owned != "abc" {
		t.Errorf("after the loan: kept %q, owned %q", kept, owned)
	}
}

func TestReleasedBufferIsOverwritten(t *testing.T) {
	buffer := []byte("abc")
	kept := String(buffer)
	Release(buffer)
	if kept != afterLoan() {
		t.Errorf("after the loan: %q", kept)
	}
}
