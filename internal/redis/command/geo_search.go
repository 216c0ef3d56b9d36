// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"iter"
	"slices"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

const (
	areaUsage = "key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius " + unitUsage +
		"|BYBOX width height " + unitUsage
	geoOrderUsage = " [ASC|DESC] [COUNT n [ANY]]"
	geoReplyUsage = geoOrderUsage + " [WITHCOORD] [WITHDIST] [WITHHASH]"
	radiusUsage   = " radius " + unitUsage + geoReplyUsage
	geoStoreUsage = " [STORE destination|STOREDIST destination]"
)

var geoSearchCommands = []Command{
	{Name: "GEOSEARCH", Arity: -7, Flags: ReadOnly | Determined, Keys: oneKey, Run: geoSearch{form: areaInOptions}.run,
		Usage: areaUsage + geoReplyUsage, Summary: "returns the members in a circle or a box"},
	{Name: "GEOSEARCHSTORE", Arity: -8, Flags: Write | DenyOOM | Atomic, Keys: twoKeys, Run: runGeoSearchStore,
		Usage: "destination " + areaUsage + geoOrderUsage + " [STOREDIST]", Summary: "stores the members in a circle or a box"},
	{Name: "GEORADIUS", Arity: -6, Flags: Write | DenyOOM | Atomic, Keys: radiusKeys(6),
		Run:   geoSearch{form: aroundPoint, mayStore: true}.run,
		Usage: "key longitude latitude" + radiusUsage + geoStoreUsage, Summary: "GEOSEARCH with FROMLONLAT and BYRADIUS"},
	{Name: "GEORADIUS_RO", Arity: -6, Flags: ReadOnly | Determined, Keys: oneKey, Run: geoSearch{form: aroundPoint}.run,
		Usage: "key longitude latitude" + radiusUsage, Summary: "GEORADIUS without STORE"},
	{Name: "GEORADIUSBYMEMBER", Arity: -5, Flags: Write | DenyOOM | Atomic, Keys: radiusKeys(5),
		Run:   geoSearch{form: aroundMember, mayStore: true}.run,
		Usage: "key member" + radiusUsage + geoStoreUsage, Summary: "GEOSEARCH with FROMMEMBER and BYRADIUS"},
	{Name: "GEORADIUSBYMEMBER_RO", Arity: -5, Flags: ReadOnly | Determined, Keys: oneKey, Run: geoSearch{form: aroundMember}.run,
		Usage: "key member" + radiusUsage, Summary: "GEORADIUSBYMEMBER without STORE"},
}

// radiusKeys returns the key positions of GEORADIUS and GEORADIUSBYMEMBER, whose STORE and
// STOREDIST options add a destination key.
func radiusKeys(firstOption int) Keys {
	keys := oneKey
	keys.Find = func(args [][]byte) (first, last int) {
		for i := firstOption; i < len(args)-1; i++ {
			if isWord(args[i], "store") || isWord(args[i], "storedist") {
				i++
				first = i
			}
		}
		return first, first
	}
	return keys
}

// A searchForm describes where in a request the search area is given.
type searchForm uint8

const (
	// areaInOptions is the form of GEOSEARCH, with options such as FROMMEMBER and BYBOX.
	areaInOptions searchForm = iota
	aroundPoint              // longitude, latitude and radius follow the key
	aroundMember             // member and radius follow the key
)

// A geoSearch holds the parsed request of GEOSEARCH, GEORADIUS or one of their variants.
type geoSearch struct {
	form     searchForm
	mayStore bool

	set                   *collection.Collection
	center                geoPoint
	fromMember, fromPoint bool // never both
	byRadius, byBox       bool // never both
	radius, width, height float64
	unit                  float64 // metres per unit of radius, width, height and the reported distances

	direction int  // 1: nearest first; -1: farthest first; 0: unsorted
	count     int  // the most results to return; 0 means no limit
	any       bool // ANY: stop searching after count matches

	withCoord, withDist, withHash bool

	stores, storesDistance bool
	destination            []byte
}

func runGeoSearchStore(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	s := geoSearch{mayStore: true, stores: true, destination: args[1]}
	return s.search(ks, w, args[0], args[2], args[3:])
}

func (s geoSearch) run(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	return s.search(ks, w, args[0], args[1], args[2:])
}

func (s *geoSearch) search(ks *keyspace.Session, w *wire.Writer, name, key []byte, args [][]byte) (err error) {
	// Load the sorted set before parsing, because the centre may be given as one of its members.
	s.set, err = ks.Members(key, collection.SortedSet)
	if err != nil {
		return err
	}
	args, err = s.parseFixed(args)
	for err == nil && len(args) > 0 {
		args, err = s.parseOption(args[0], args[1:])
	}
	if err == nil {
		err = s.check(name)
	}
	if err != nil {
		return err
	}
	// The destination is a sorted set, which sorts its members itself. Without COUNT, the matches
	// can be stored without collecting them first.
	if s.stores && s.count == 0 {
		return s.store(ks, w, s.eachInside)
	}
	places, err := s.find(ks, make([]foundPlace, 0, 32))
	if err != nil {
		return err
	}
	if s.stores {
		return s.store(ks, w, slices.Values(places))
	}
	return s.write(w, places)
}

// parseFixed parses the positional arguments of the GEORADIUS forms, and returns the options that
// follow.
func (s *geoSearch) parseFixed(args [][]byte) (options [][]byte, err error) {
	switch s.form {
	case areaInOptions:
		return args, nil
	case aroundPoint:
		s.center, err = parsePoint(args[0], args[1])
		args = args[2:]
	case aroundMember:
		if s.set.Len() == 0 { // Redis ignores the radius if the key does not exist
			return args[3:], nil
		}
		err = s.centerOn(args[0])
		args = args[1:]
	}
	if err != nil {
		return nil, err
	}
	return args[2:], s.parseRadius(args[0], args[1])
}

// parseOption parses one option, and returns the remaining arguments.
func (s *geoSearch) parseOption(word []byte, args [][]byte) (rest [][]byte, err error) {
	switch {
	case isWord(word, "withcoord"):
		s.withCoord = true
	case isWord(word, "withdist"):
		s.withDist = true
	case isWord(word, "withhash"):
		s.withHash = true
	case isWord(word, "asc"):
		s.direction = 1
	case isWord(word, "desc"):
		s.direction = -1
	case isWord(word, "any"):
		s.any = true
	case isWord(word, "count") && len(args) > 0:
		if _, err := ParseInt(args[0]); err != nil {
			return nil, err
		}
		s.count, err = parseCount(args[0], 1, wire.Error("ERR COUNT must be > 0"))
		args = args[1:]
	case s.form != areaInOptions:
		return s.parseDestination(word, args)
	case isWord(word, "storedist") && s.mayStore:
		s.storesDistance = true
	default:
		return s.parseArea(word, args)
	}
	return args, err
}

func (s *geoSearch) parseDestination(word []byte, args [][]byte) (rest [][]byte, err error) {
	s.storesDistance = isWord(word, "storedist")
	s.stores = s.storesDistance || isWord(word, "store")
	if !s.stores || !s.mayStore || len(args) == 0 {
		return nil, ErrSyntax
	}
	s.destination = args[0]
	return args[1:], nil
}

func (s *geoSearch) parseArea(word []byte, args [][]byte) (rest [][]byte, err error) {
	switch {
	case isWord(word, "frommember") && len(args) >= 1 && !s.fromPoint:
		s.fromMember = true
		return args[1:], s.centerOn(args[0])
	case isWord(word, "fromlonlat") && len(args) >= 2 && !s.fromMember:
		s.fromPoint = true
		s.center, err = parsePoint(args[0], args[1])
		return args[2:], err
	case isWord(word, "byradius") && len(args) >= 2 && !s.byBox:
		return args[2:], s.parseRadius(args[0], args[1])
	case isWord(word, "bybox") && len(args) >= 3 && !s.byRadius:
		return args[3:], s.parseBox(args[0], args[1], args[2])
	}
	return nil, ErrSyntax
}

func (s *geoSearch) centerOn(member []byte) error {
	center, found := placeOf(s.set, member)
	if !found && s.set.Len() > 0 {
		return wire.Error("ERR could not decode requested zset member")
	}
	s.center = center
	return nil
}

func (s *geoSearch) parseRadius(radius, unit []byte) (err error) {
	r, ok := parseScore(text(radius))
	switch {
	case !ok:
		return wire.Error("ERR need numeric radius")
	case r < 0:
		return wire.Error("ERR radius cannot be negative")
	}
	s.byRadius, s.radius = true, r
	s.unit, err = parseUnit(unit)
	return err
}

func (s *geoSearch) parseBox(width, height, unit []byte) (err error) {
	x, isX := parseScore(text(width))
	y, isY := parseScore(text(height))
	switch {
	case !isX:
		return wire.Error("ERR need numeric width")
	case !isY:
		return wire.Error("ERR need numeric height")
	case x < 0 || y < 0:
		return wire.Error("ERR height or width cannot be negative")
	}
	s.byBox = true
	s.width, s.height = x, y
	s.unit, err = parseUnit(unit)
	return err
}

// details returns how many of WITHDIST, WITHHASH and WITHCOORD were given.
func (s *geoSearch) details() (n int) {
	for _, wanted := range [...]bool{s.withDist, s.withHash, s.withCoord} {
		if wanted {
			n++
		}
	}
	return n
}

// check rejects invalid combinations of options. name is the command name as the client sent it.
func (s *geoSearch) check(name []byte) error {
	const withDetails = " is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
	general := s.form == areaInOptions
	switch {
	case s.stores && s.details() > 0 && general:
		return wire.Error("ERR GEOSEARCHSTORE" + withDetails)
	case s.stores && s.details() > 0:
		return wire.Error("ERR STORE option in GEORADIUS" + withDetails)
	case general && !s.fromMember && !s.fromPoint:
		return wire.Error("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + string(name))
	case general && !s.byRadius && !s.byBox:
		return wire.Error("ERR exactly one of BYRADIUS and BYBOX can be specified for " + string(name))
	case s.any && s.count == 0:
		return wire.Error("ERR the ANY argument requires COUNT argument")
	}
	return nil
}

// placeBytes is the memory to reserve per foundPlace when the result slice doubles.
const placeBytes = 2 * listedBytes

type foundPlace struct {
	member   collection.Member
	distance float64 // in metres
}

// eachInside yields the members inside the search area, unsorted.
func (s *geoSearch) eachInside(yield func(foundPlace) bool) {
	if s.set.Len() == 0 {
		return
	}
	area := geoCircle(s.center, s.radius*s.unit)
	if s.byBox {
		area = geoBox(s.center, s.width*s.unit, s.height*s.unit)
	}
	// The score ranges cover more than the area, so each member in them is checked exactly.
	for _, r := range area.AppendRanges(make([]geoScoreRange, 0, maxGeoRanges)) {
		from := s.set.Search(func(m collection.Member) bool { return collection.ParseScore(m.Value) >= r.From })
		for m := range s.set.Range(from, s.set.Len(), false) {
			score := collection.ParseScore(m.Value)
			if score >= r.To {
				break
			}
			distance, inside := area.Contains(geoPointOf(score))
			if inside && !yield(foundPlace{m, distance}) {
				return
			}
		}
	}
}

// find appends the matches to places, and returns them sorted and limited as the request asks.
func (s *geoSearch) find(ks *keyspace.Session, places []foundPlace) ([]foundPlace, error) {
	// COUNT without ANY returns the nearest matches, unless DESC was given.
	if s.count > 0 && !s.any {
		s.direction = cmp.Or(s.direction, 1)
	}
	for place := range s.eachInside {
		// Double the slice explicitly. append grows it by a quarter at a time, which would leave
		// four times its size as garbage.
		if len(places) == cap(places) {
			if err := ks.Reserve(len(places) * placeBytes); err != nil {
				return nil, err
			}
			places = slices.Grow(places, len(places))
		}
		places = append(places, place)
		if s.any && len(places) == s.count {
			break
		}
		// Drop the worst matches periodically, so that the size of each sort depends only on COUNT.
		if s.count > 0 && len(places)/4 > s.count {
			places = s.sortAndLimit(places)
		}
	}
	return s.sortAndLimit(places), nil
}

// sortAndLimit sorts places by distance if the request has a direction, and keeps the first COUNT
// of them.
func (s *geoSearch) sortAndLimit(places []foundPlace) []foundPlace {
	if direction := s.direction; direction != 0 {
		slices.SortFunc(places, func(a, b foundPlace) int {
			if a.distance == b.distance {
				return byScore(a.member, b.member)
			}
			return direction * cmp.Compare(a.distance, b.distance)
		})
	}
	if s.count > 0 {
		return places[:min(len(places), s.count)]
	}
	return places
}

func (s *geoSearch) write(w *wire.Writer, places []foundPlace) error {
	from, details := len(w.B), s.details()
	w.Array(len(places))
	for _, p := range places {
		if details > 0 {
			w.Array(1 + details)
		}
		w.Bulk(p.member.Name)
		score := collection.ParseScore(p.member.Value)
		if s.withDist {
			writeDistance(w, p.distance/s.unit)
		}
		if s.withHash {
			w.Int(int64(score))
		}
		if s.withCoord {
			writePoint(w, geoPointOf(score))
		}
		if err := w.CheckSize(from); err != nil {
			return err
		}
	}
	return nil
}

func (s *geoSearch) store(ks *keyspace.Session, w *wire.Writer, places iter.Seq[foundPlace]) error {
	event := "georadiusstore"
	if s.form == areaInOptions {
		event = "geosearchstore"
	}
	members := func(yield func(collection.Member) bool) {
		for p := range places {
			if s.storesDistance {
				p.member.Value = collection.Score(p.distance / s.unit)
			}
			if !yield(p.member) {
				return
			}
		}
	}
	return storeResult(ks, w, s.destination, collection.SortedSet, event, []*collection.Collection{s.set}, members)
}
