// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"encoding/json"
	"errors"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
)

// A message is the JSON form of a rotation's state, used both in frames and in the file.
type message struct {
	Generation uint64   `json:"generation,omitempty"`
	Phase      phase    `json:"phase,omitempty"`
	Secrets    []string `json:"secrets,omitempty"` // the new secret, followed by the old secrets

	MachineWide bool     `json:"machine_wide,omitempty"`
	Excluded    []string `json:"excluded,omitempty"`

	// These fields of a Record appear only in the file.
	Covered  []string `json:"covered,omitempty"`
	Departed []string `json:"departed,omitempty"`
	Host     string   `json:"host,omitempty"`

	// The remaining fields appear only in frames.
	Problem  string `json:"problem,omitempty"`  // why the sender cannot store a newer state
	Volatile bool   `json:"volatile,omitempty"` // the sender has no file in which to store the state
	// Behind lists the services on the sender's machine that still accept an old secret, after the
	// sender has ended the rotation.
	Behind []cache.AwaitedHost `json:"behind,omitempty"`
}

// The limits of a message.
const (
	// enough for all secrets of a secret file, plus the secrets of a rotation
	maxSecrets    = 16
	maxExcluded   = 256     // enough for the ID, name and addresses of dozens of removed hosts
	maxBehind     = 16      // more services than a machine runs; one is enough to report a failure
	maxGeneration = 1 << 53 // keeps the next generation from overflowing
)

func messageOf(s *state) message {
	if s.phase == 0 {
		return message{}
	}
	m := message{Generation: s.generation, Phase: s.phase, Secrets: []string{s.newSecret.Text()}, MachineWide: s.machineWide, Excluded: s.excluded}
	for _, old := range s.old {
		m.Secrets = append(m.Secrets, old.Text())
	}
	return m
}

func (m message) encode() []byte {
	text, _ := json.Marshal(m) // these field types cannot fail to marshal
	return text
}

var errMalformed = errors.New("it is not a valid rotation state")

// decode parses and validates a message. Its errors never quote the input, which contains secrets.
func decode(text []byte) (m message, s state, err error) {
	err = json.Unmarshal(text, &m)
	if err != nil || m.Phase < 0 || m.Phase > ended || m.Generation > maxGeneration || len(m.Secrets) > maxSecrets ||
		len(m.Excluded) > maxExcluded || len(m.Behind) > maxBehind {
		return m, state{}, errMalformed
	}
	if m.Phase == 0 {
		return m, state{}, nil
	}
	s = state{generation: m.Generation, phase: m.Phase, machineWide: m.MachineWide, excluded: m.Excluded}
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
	m.Covered, m.Departed, m.Host = r.covered, r.departed, r.host
	return append(m.encode(), '\n')
}

// DecodeRecord parses the file in which a host stores its Record.
func DecodeRecord(file []byte) (Record, error) {
	m, s, err := decode(file)
	if err == nil && s.phase == 0 {
		err = errMalformed
	}
	if err != nil {
		return Record{}, err
	}
	return Record{state: s, covered: m.Covered, departed: m.Departed, host: m.Host}, nil
}
