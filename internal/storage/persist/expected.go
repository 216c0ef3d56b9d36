// SPDX-License-Identifier: Apache-2.0

package persist

// Expected is what the node knows about the files from other sources. Checksums cannot show that
// all files are gone, or that they have been replaced by earlier ones.
type Expected struct {
	// Files is true if an earlier process has created files in the directory.
	Files bool
	// IsLatest reports whether the last mark in those files is as recent as it should be.
	IsLatest func(mark string) bool
}

// incompleteMark replaces the replication position after damage. The snapshot that replaces the
// damaged files has valid checksums, so only this mark tells a later start that data is missing.
// The mark is not a valid position, and lasts until the next call of Store.Mark.
const incompleteMark = "\x80"

// ExpectDatabases must be called before Load if the files hold databases. Load then treats a
// violation of e as damage, and remembers all damage across restarts; see Loaded.Incomplete.
func (s *Store) ExpectDatabases(e Expected) { s.expected = &e }

// checkExpected records damage if the loaded files are intact, but are not the expected files.
func (l *loader) checkExpected() {
	switch e := l.expected; {
	case e == nil, !e.Files, len(l.Damage) > 0, l.Mark == incompleteMark:
	case l.log == nil:
		l.damaged("*"+logSuffix, "the log is missing")
	case !e.IsLatest(l.Mark):
		l.damaged(l.log.path, "it lacks writes that it had at the last shutdown")
	}
}

// continueMark passes the loaded replication position on to the files that this process writes.
// It discards the position of incomplete data, which a later start would otherwise trust.
func (l *loader) continueMark() {
	m := markState{l.Mark, l.AfterMark}
	switch {
	case l.Mark == incompleteMark:
		l.Mark, l.Incomplete = "", true
	case len(l.Damage) > 0 && l.expected != nil:
		m, l.Incomplete = markState{incompleteMark, true}, true
	case len(l.Damage) > 0:
		m = markState{after: true}
	}
	l.queue.continueFrom(m)
}
