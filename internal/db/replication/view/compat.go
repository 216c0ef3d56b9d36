// SPDX-License-Identifier: Apache-2.0

package view

// compatRecord holds a field that release 173fc03f stores along with a Record. Nothing reads the
// field, but the checksum of the file includes it.
type compatRecord struct {
	Lagging [3]Process `json:"lagging,omitzero"`
}

// mayLackSharedVotes detects an ambiguous record from releases up to 86bf055d. They stored it just
// before the only voter gave votes to other hosts, without saying which hosts. Those hosts may have
// elected a primary and continued without this one.
func (r *Record) mayLackSharedVotes() bool { return r.Voted && len(r.View.Voters()) == 1 }
