// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"encoding/json"
	"errors"
	"fmt"

	"lateral/secret"
)

// A message is a state as a frame or a file has it.
type message struct {
	Generation uint64   `json:"generation,omitempty"`
	Phase      phase    `json:"phase,omitempty"`
	Secrets    []string `json:"secrets,omitempty"` // the new one, and then the old ones

	Covered []string `json:"covered,omitempty"` // only in a file

	// Only in a frame.
	Problem  string `json:"problem,omitempty"`  // why the sender cannot store a later state
	Volatile bool   `json:"volatile,omitempty"` // it has no file
}

// The limits of a message.
const (
	maxSecrets    = 16      // all of a file of secrets, beside those of a rotation
	maxGeneration = 1 << 53 // so that the next one does not overflow
)

func messageOf(s *state) message {
	if s.phase == 0 {
		return message{}
	}
	m := message{Generation: s.generation, Phase: s.phase, Secrets: []string{s.newSecret.Text()}}
	for _, old := range s.old {
		m.Secrets = append(m.Secrets, old.Text())
	}
	return m
}

func (m message) encode() []byte {
	text, _ := json.Marshal(m) // none of its types can fail
	return text
}

var errMalformed = errors.New("it is no state of a rotation")

// decode has errors that never quote the text.
func decode(text []byte) (m message, s state, err error) {
	err = json.Unmarshal(text, &m)
	if err != nil || m.Phase < 0 || m.Phase > ended || m.Generation > maxGeneration || len(m.Secrets) > maxSecrets {
		return m, state{}, errMalformed
	}
	if m.Phase == 0 {
		return m, state{}, nil
	}
	s = state{generation: m.Generation, phase: m.Phase}
	if len(m.Secrets) == 0 || s.isPending() != (len(m.Secrets) > 1) {
		return m, state{}, errMalformed
	}
	var all []secret.Secret
	for _, word := range m.Secrets {
		list, err := secret.Parse([]byte(word))
		if err != nil {
			return m, state{}, fmt.Errorf("%w: %w", errMalformed, err)
		}
		all = append(all, list[0])
	}
	s.newSecret, s.old = all[0], all[1:]
	return m, s, nil
}

func (r *Record) encode() []byte {
	m := messageOf(&r.state)
	m.Covered = r.covered
	return append(m.encode(), '\n')
}

// DecodeRecord reads the file of a host.
func DecodeRecord(file []byte) (Record, error) {
	m, s, err := decode(file)
	if err == nil && s.phase == 0 {
		err = errMalformed
	}
	if err != nil {
		return Record{}, err
	}
	return Record{s, m.Covered}, nil
}
