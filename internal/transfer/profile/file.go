// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"fmt"
	"io"
	"strings"

	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/transfer/rdb"
)

const settingPrefix, userPrefix = "lateral-setting:", "lateral-user:"

const (
	maxFileBytes = 16 << 20 // twice the combined size limit of the cluster's settings and an aclfile
)

// Fields returns the RDB auxiliary fields that store the Profile.
func (p Profile) Fields() map[string]string {
	fields := map[string]string{}
	for name, value := range p.Settings {
		fields[settingPrefix+name] = value
	}
	for name, rules := range p.Users {
		fields[userPrefix+name] = acl.Encode(rules)
	}
	return fields
}

// ReadFile reads the Profile from the start of an RDB file. It does not read far enough to verify
// the file's checksum.
func ReadFile(file io.Reader) (Profile, error) {
	p, size := New(), 0
	err := rdb.EachAux(file, func(field, value string) error {
		size += len(field) + len(value)
		if size > maxFileBytes {
			return fmt.Errorf("the file has more than %d MiB of settings and users", maxFileBytes>>20)
		}
		if name, isSetting := strings.CutPrefix(field, settingPrefix); isSetting {
			p.Settings[name] = value
		}
		if name, isUser := strings.CutPrefix(field, userPrefix); isUser {
			p.Users[name] = acl.Decode(value)
		}
		return nil
	})
	p.convertEarlierBackup()
	return p, err
}

// formerDefaults are the defaults of release 5c49f551 and earlier that can lose acknowledged writes.
var formerDefaults = map[string]string{"appendfsync": "everysec", "maxmemory-policy": "volatile-lru"}

// convertEarlierBackup adapts the settings of a backup of release 5c49f551 or earlier, which always
// has settingstore.RetiredSetting. A backup does not say whether the operator has chosen a value, so a
// former default is only reported. Restoring it would silently weaken the cluster's guarantees.
func (p *Profile) convertEarlierBackup() {
	if _, isEarlier := p.Settings[settingstore.RetiredSetting]; !isEarlier {
		return
	}
	delete(p.Settings, settingstore.RetiredSetting)
	p.Others = map[string]string{}
	for name, value := range formerDefaults {
		if p.Settings[name] == value {
			p.Others[name] = value
			delete(p.Settings, name)
		}
	}
}
