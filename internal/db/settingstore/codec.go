// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"

	"lateral/internal/base/valuecodec"
)

// An Entry is the latest state of one setting. Unset marks a setting that has been removed.
type Entry struct {
	Name, Value string
	Unset       bool
	Version     uint64
}

// maxVersion bounds the versions accepted from a peer, so that later versions cannot overflow.
const maxVersion = 1 << 62

// replaces reports whether e wins over old. Ties between equal versions are broken the same way on
// all hosts.
func (e Entry) replaces(old Entry) bool {
	if order := cmp.Or(cmp.Compare(e.Version, old.Version), cmp.Compare(e.Value, old.Value)); order != 0 {
		return order > 0
	}
	return old.Unset && !e.Unset
}

// AppendEntries appends the encoding of entries.
func AppendEntries(b []byte, entries []Entry) []byte {
	for _, e := range entries {
		b = valuecodec.AppendText(valuecodec.AppendText(binary.AppendUvarint(b, e.Version), e.Name), e.Value)
		b = append(b, 0)
		if e.Unset {
			b[len(b)-1] = 1
		}
	}
	return b
}

var errDamaged = errors.New("the shared settings are damaged")

// RetiredSetting is a setting that the files and backups of release 5c49f551 and earlier can contain.
// It has no meaning, and is dropped when it is read.
const RetiredSetting = "takeover-after"

// DecodeEntries is the inverse of AppendEntries, except that it drops RetiredSetting.
func DecodeEntries(text string) (entries []Entry, err error) {
	for r := (valuecodec.Reader{Rest: text}); r.Rest != ""; {
		e := Entry{Version: r.Uvarint64(), Name: strings.Clone(r.Text()), Value: strings.Clone(r.Text()), Unset: r.Byte() == 1}
		if r.Bad != "" || e.Version > maxVersion {
			return nil, errDamaged
		}
		if e.Name != ConfigPrefix+RetiredSetting {
			entries = append(entries, e)
		}
	}
	return entries, nil
}

const fileHeader = "lateral settings 1\n"

func encodeFile(entries []Entry) []byte {
	b := AppendEntries([]byte(fileHeader), entries)
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// DecodeFile decodes the content of a settings file, as passed to Config.Save.
func DecodeFile(file []byte) ([]Entry, error) {
	end := len(file) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(file[:end]) != binary.BigEndian.Uint32(file[end:]) {
		return nil, errDamaged
	}
	entries, known := strings.CutPrefix(string(file[:end]), fileHeader)
	if !known {
		return nil, errors.New("the shared settings have the format of a later build")
	}
	return DecodeEntries(entries)
}
