// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/cache"
	"lateral/internal/collection"
)

// RENAME, COPY and MOVE.

const errSameKey = "ERR source and destination objects are the same"

// copyTo writes an element, with its lifetime, under another key. verb is copy, or rename or move,
// which then remove it: a write that fails loses nothing.
func (c *client) copyTo(e *cache.Element, from, to place, verb string) bool {
	value := e.Value
	if !isText(e) {
		all, ok := c.membersOf(e, true, collection.KindOf(&value))
		if !ok {
			return false
		}
		value = all.Copy().Value() // its members are written now, and merge with nothing older
	}
	_, err := c.do(to.keep(), cache.Command{Op: cache.Put, Value: value, Attr: from.r.rest(e, to.r), Caller: c.causing(verb + "_to")})
	if err == nil && verb != "copy" {
		_, err = c.do(from.keep(), cache.Command{Op: cache.Remove, Caller: c.causing(verb + "_from")})
	}
	if err != nil {
		c.fail(err)
	}
	return err == nil
}

// copyIf answers whether it has copied a key: if that exists, and the other may be replaced.
func (c *client) copyIf(from, to place, replace bool, verb string) {
	e, found := c.get(from)
	if _, taken := c.get(to); !found || taken && !replace {
		c.out.Int(0)
	} else if c.copyTo(&e, from, to, verb) {
		c.out.Int(1)
	}
}

func (c *client) runRename(args [][]byte) {
	from, to := c.at(args[1]), c.at(args[2])
	if e, found := c.get(from); c.require(found, errNoKey) && (from == to || c.copyTo(&e, from, to, "rename")) {
		c.out.OK()
	}
}

func (c *client) runRenameNX(args [][]byte) {
	if _, found := c.get(c.at(args[1])); c.require(found, errNoKey) {
		c.copyIf(c.at(args[1]), c.at(args[2]), false, "rename")
	}
}

func (c *client) runCopy(args [][]byte) {
	from, to, replace, ok := c.at(args[1]), c.at(args[2]), false, true
	for i := 3; ok && i < len(args); i++ {
		if isWord(args[i], "db") && i+1 < len(args) {
			i++
			to, ok = c.inDatabase(args[i], args[2])
		} else {
			replace, ok = true, c.require(isWord(args[i], "replace"), errSyntax)
		}
	}
	if ok && c.require(from != to, errSameKey) {
		c.copyIf(from, to, replace, "copy")
	}
}

func (c *client) runMove(args [][]byte) {
	if to, ok := c.inDatabase(args[2], args[1]); ok && c.require(c.at(args[1]) != to, errSameKey) {
		c.copyIf(c.at(args[1]), to, false, "move")
	}
}

// destination returns the database that a MOVE or a COPY names, or nil, and the key there.
func (c *client) destination(args [][]byte) (db *database, key []byte) {
	if isWord(args[0], "move") {
		return c.f.numbered(args[2]), args[1]
	}
	for i := 3; i+1 < len(args); i++ {
		if isWord(args[i], "db") {
			db = c.f.numbered(args[i+1])
		}
	}
	return db, args[2]
}

// inDatabase returns the place of a key in another database.
func (c *client) inDatabase(index, key []byte) (place, bool) {
	db, lost := c.db, c.lost
	defer func() { c.db, c.lost = db, lost }()
	_, ok := c.integer(index)
	ok = ok && c.require(c.selectDB(index), "ERR DB index is out of range")
	return c.at(key), ok && c.require(c.at(key).r.exact == nil, "ERR "+errCrossRegion.Error())
}
