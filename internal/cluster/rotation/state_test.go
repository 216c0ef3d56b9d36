// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"slices"
	"strings"
	"testing"

	"lateral/internal/cluster/secret"
)

func TestSecretsInForce(t *testing.T) {
	old, fresh, byHand := secret.New(), secret.New(), secret.New()
	list := func(s ...secret.Secret) []secret.Secret { return s }
	first := state{generation: 1, phase: offered, newSecret: fresh, old: list(old)}
	atOffer := Record{}.with(first, list(old))
	atTurn := atOffer.with(first.next(), list(old))
	atEnd := atTurn.with(first.next().next(), list(old))
	for name, c := range map[string]struct {
		record           Record
		configured, want []secret.Secret
	}{
		"no rotation":        {Record{}, list(old), list(old)},
		"offered":            {atOffer, list(old), list(old, fresh)},
		"active":             {atTurn, list(old), list(fresh, old)},
		"ended":              {atEnd, list(old), list(fresh)},
		"the new invitation": {atOffer, list(fresh), list(old, fresh)},
		"keygen --add":       {atEnd, list(old, byHand), list(fresh, byHand)},
		"keygen --turn":      {atEnd, list(byHand, old), list(byHand, fresh)},
		"keygen --drop":      {atEnd, list(byHand), list(byHand)},
	} {
		if got := c.record.Resolve(c.configured); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	if got := atOffer.ForInvitations(list(old)); got[0] != fresh {
		t.Errorf("an invitation would have %v, want the new secret", got[0])
	}
}

func TestConfiguredSecretOutlastsManyRotations(t *testing.T) {
	configured := []secret.Secret{secret.New()}
	var r Record
	for range maxCovered + 2 {
		s := state{generation: r.generation + 1, phase: offered, newSecret: secret.New(), old: r.Resolve(configured)}
		r = r.with(s, configured).with(s.next().next(), configured)
	}
	if got := r.Resolve(configured); len(r.covered) != maxCovered || !slices.Equal(got, []secret.Secret{r.newSecret}) {
		t.Errorf("%v in force, %d covered; want only the newest secret and maxCovered", got, len(r.covered))
	}
}

func FuzzRecord(f *testing.F) {
	old := []secret.Secret{secret.New()}
	s := state{generation: 1, phase: offered, newSecret: secret.New(), old: old}
	for _, s := range []state{s, s.next().next()} {
		f.Add(new(Record{}.with(s, old)).encode())
	}
	f.Add([]byte(`{"phase":2,"secrets":["x","y"]}`))
	f.Add([]byte(`{"phase":3}`))
	f.Add([]byte(`{}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		r, err := DecodeRecord(file)
		if err != nil {
			if strings.Contains(err.Error(), old[0].Text()) {
				t.Errorf("the error has the secret: %v", err)
			}
			return
		}
		again, err := DecodeRecord(r.encode())
		if err != nil || !slices.Equal(again.valid(), r.valid()) || again.compare(&r.state) != 0 || len(r.Resolve(old)) == 0 {
			t.Errorf("round trip: %v became %v: %v", r.valid(), again.valid(), err)
		}
	})
}
