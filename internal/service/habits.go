// SPDX-License-Identifier: Apache-2.0

package service

// applyHabits turns the flags and files of a Redis server into those of Lateral.
func (o *Options) applyHabits() error {
	if o.File != "" {
		o.Config, o.File = append([]string{o.File}, o.Config...), ""
	}
	return nil
}
